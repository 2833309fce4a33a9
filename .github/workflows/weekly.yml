# Checks the dependencies' advisories, tries the newest Rust, and runs the parts of
# `cargo xtask test --all` that CI leaves out.
name: weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    uses: ./.github/workflows/advisories.yml

  newest-compiler:
    uses: ./.github/workflows/ci.yml
    with:
      image: rust:bookworm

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
          - versions
          - transformers
          - examples
          - benchmarks
          - packages
          - installation
          - systemd
          - containers
          - fips
          - released
          - deployment
          - training
          - references
    runs-on: ubuntu-24.04
    # As root on Debian, `cargo xtask test` installs the databases, the browser and the other programs that tests start.
    container:
      image: rust:1.95.0-bookworm
      # Benchmarks create network namespaces, which Docker's default profile denies.
      options: --init --privileged
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    timeout-minutes: 300
    steps:
      - name: Make room on the runner's disk
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The part `released` builds an earlier commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends iproute2 python3-pip python3-venv
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
        with:
          # The parts start from the dependencies that ci.yml has compiled.
          shared-key: tests
          save-if: false
      - run: cargo xtask test --part "$PART"
        env:
          PART: ${{ matrix.part }}
