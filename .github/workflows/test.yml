# `make test` and the whole suite `deep` on GitHub's machines, with the shares side by side.
name: Tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: make check

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests start Docker engines and change the network, so they run as root on the machine itself.
    # sudo resets PATH, so make needs the path of Python.
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the upgrade tests install earlier releases from the history
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: sudo make test PYTHON="$(command -v python3)"

  share:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        share: [1, 2, 3, 4, 5, 6, 7]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: sudo make test-deep SHARE=${{ matrix.share }} PYTHON="$(command -v python3)"
