# Publishes the documentation site on the repository's GitHub Pages, as CONTRIBUTING.md describes. A manual run on another
# branch than main only builds it.
name: site

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

# Runs wait for each other, so that an older site cannot replace a newer one.
concurrency:
  group: site-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    env:
      RUSTUP_TOOLCHAIN: 1.95.0
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask docs
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/site

  deploy:
    if: github.ref == 'refs/heads/main'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v4
