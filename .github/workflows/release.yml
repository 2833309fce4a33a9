# Builds the Python wheel and the Debian packages. A tag `vX.Y.Z` also attaches them to a draft release, which a
# maintainer publishes. All build logic is in `cargo xtask`, so the same commands work on a developer's machine.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  slow:
    uses: ./.github/workflows/weekly.yml

  package:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup update stable
      - name: Check that the tag names the workspace's version
        if: github.ref_type == 'tag'
        run: test "v$(cargo xtask --version | awk '{print $NF}')" = "$GITHUB_REF_NAME"
      # The command installs a compiler for glibc 2.28 with micromamba, and starts each program on that glibc.
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask package --libc portable
      - name: Write checksums
        working-directory: target/package
        run: sha256sum -- *.whl *.deb > SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/package/*.whl
            target/package/*.deb
            target/package/SHA256SUMS

  draft:
    if: github.ref_type == 'tag'
    needs: [test, slow, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes -- *.whl *.deb SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
