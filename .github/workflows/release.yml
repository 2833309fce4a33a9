# Builds the Python wheel, the Debian packages, the Helm charts and the images. Only a tag `vX.Y.Z` uploads them, as
# CONTRIBUTING.md describes, so a manual run on a branch is a rehearsal.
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

  advisories:
    uses: ./.github/workflows/advisories.yml

  opendp:
    uses: ./.github/workflows/opendp.yml

  package:
    runs-on: ubuntu-24.04
    env:
      RUSTUP_TOOLCHAIN: 1.95.0
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update
      - uses: Swatinem/rust-cache@v2
        with:
          # Only the downloaded crates are cached, so that a release contains nothing that another run has compiled.
          cache-targets: false
          cache-bin: false
      - name: Check that the tag names the workspace's version
        if: github.ref_type == 'tag'
        run: test "v$(cargo xtask --version | awk '{print $NF}')" = "$GITHUB_REF_NAME"
      # The command installs a compiler for glibc 2.28 with micromamba, and starts each program on that glibc.
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask package --libc portable
      - uses: azure/setup-helm@v4
      - name: Package the charts
        run: |
          for chart in deploy/helm/*/; do
            cp LICENSE "$chart"
            helm package "$chart" --destination target/package
          done
      - name: Write checksums
        working-directory: target/package
        run: sha256sum -- *.whl *.deb *.tgz > SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/package/*.whl
            target/package/*.deb
            target/package/*.tgz
            target/package/SHA256SUMS

  draft:
    if: github.ref_type == 'tag'
    needs: [test, advisories, opendp, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes -- *.whl *.deb *.tgz SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}

  pypi:
    # A maintainer sets this variable after registering the workflow as a trusted publisher.
    if: github.ref_type == 'tag' && vars.PYPI_TRUSTED_PUBLISHER == 'true'
    needs: [test, advisories, opendp, package]
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: mkdir dist && mv -- *.whl dist/
      - uses: pypa/gh-action-pypi-publish@release/v1

  images:
    needs: [test, advisories, opendp, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    env:
      TARGETS: aggregator agency-node agency-node-transformers
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Make room on the runner's disk
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Build and start each image
        run: |
          for target in $TARGETS; do
            docker build --file deploy/container/Containerfile --build-arg "TRIBUTARY_COMMIT=${GITHUB_SHA::8}" \
              --target "$target" --tag "tributary-$target" .
            docker run --rm "tributary-$target" --version
          done
      - name: Start both trainers
        run: |
          image=tributary-agency-node-transformers
          runtime=$(docker run --rm --entrypoint tributary-transformers-trainer "$image" runtime)
          libtorch=$(jq -er 'if .refusal then error(.refusal) else .libtorch end' <<< "$runtime")
          docker run --rm --env "LD_LIBRARY_PATH=$libtorch" --entrypoint tributary-trainer "$image" runtime
      - name: Push the images
        if: github.ref_type == 'tag'
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for target in $TARGETS; do
            name=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/tributary-$target:${GITHUB_REF_NAME#v}
            docker tag "tributary-$target" "$name"
            docker push "$name"
          done
        env:
          GH_TOKEN: ${{ github.token }}
