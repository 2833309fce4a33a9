# Compares the noise samplers and the conversion to (epsilon, delta) with OpenDP before a release. CI leaves out this
# separate workspace, and the weekly workflow tests it in the part `references`.
name: opendp

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  compare:
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo test --locked --manifest-path dp/oracle/Cargo.toml
