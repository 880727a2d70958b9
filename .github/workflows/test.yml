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
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      - run: make check PYTHON=python3

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests start Docker engines and change the network, so they run as root on the machine itself.
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade tests install earlier releases from the history
      - run: sudo make test

  share:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        share: [1, 2, 3, 4, 5, 6, 7]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: sudo make test-share SHARE=${{ matrix.share }}
