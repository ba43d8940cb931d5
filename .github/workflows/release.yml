name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      # The manual's test renders charts with a third party's binding of Helm. Any job of this run could replace the release's files.
      skip: manual

  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: swift:6.3.1-bookworm
      # Building the image needs namespaces, and a folder that is not on an overlay.
      options: --privileged --init --volume /var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      # perf/layout gets Valgrind from conda-forge.
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3
        with:
          init-shell: none
      - run: script/release --output /tmp/release
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: /tmp/release
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: /tmp/releases
      - run: script/publish "$GITHUB_REF_NAME" "ghcr.io/$GITHUB_REPOSITORY" /tmp/releases/*
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
