# Runs the suite that every change must pass.
name: ci

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      image:
        description: An image with another version of Rust than the tested one
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # As root on Debian, the run installs the databases and the other programs that tests start.
    container:
      # The tested version, which Cargo.toml names too. Each new version has new lints, and warnings fail the suite.
      image: ${{ inputs.image || 'rust:1.95.0-bookworm' }}
      # Tests wait for orphaned processes to disappear, which needs an init process.
      options: --init
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    timeout-minutes: 180
    steps:
      - name: Make room on the runner's disk
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends python3-pip python3-venv
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: tests
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run
