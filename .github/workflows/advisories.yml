# Checks Cargo.lock against the current advisories. It runs weekly and before a release, but not for every change, which
# a new advisory would otherwise block.
name: advisories

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: micromamba create --yes --channel conda-forge --prefix /opt/cargo-deny cargo-deny
      - run: /opt/cargo-deny/bin/cargo-deny --locked check advisories
