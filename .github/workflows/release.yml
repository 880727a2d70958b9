# The slow sweeps that a release needs: every week, and on demand.
name: Release tests

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sweeps:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: [test-pythons, test-oldest, test-kernel, test-first-site, test-arm, molecule]  # test.yml runs the other parts
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade tests install earlier releases from the history
      - run: sudo make test-release PART=${{ matrix.part }}
