name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      skip:
        description: Parts of script/test to leave out
        type: string

permissions:
  contents: read

env:
  PIKO_SKIP: ${{ inputs.skip }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: swift:6.3.1-bookworm
      # The tests use namespaces and io_uring.
      options: --privileged --init --ulimit memlock=-1
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # script/lint compares with the first release
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - run: .ci/run

  # All tests, with Docker's default rights and without the history.
  unprivileged:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: swift:6.3.1
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: script/test all
