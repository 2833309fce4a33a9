# Runs the parts of `cargo xtask test --all` that CI leaves out, every week and before a release.
name: weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  part:
    # Each part has its own runner, because they do not fit one runner's disk together.
    strategy:
      fail-fast: false
      matrix:
        part:
          - oracles
          - web
          - tuning
          - device
          - transformers
          - benchmarks
          - packages
          - installation
          - systemd
          - fips
          - released
          - deployment
          - training
          - references
    runs-on: ubuntu-24.04
    # As root on Debian, `cargo xtask test` installs the databases, the browser and the other programs that tests start.
    container: rust:bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The part `released` builds an earlier commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends python3-pip python3-venv
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask test --part "$PART"
        env:
          PART: ${{ matrix.part }}
