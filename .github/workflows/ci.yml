name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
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
