# The long runs behind docs/internals/reliability.md, the builds for other platforms, the recipes for other
# programs, and the other suites that take too long for each commit.
name: Nightly

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        set:
          - sim SIZE=large
          - fuzz
          - lab SUITE=soak
          - lab SUITE=platforms
          - lab SUITE="recipes dialyzer"
          - lab SUITE=stable-names
          - lab SUITE=checks
          - lab SUITE=library
          - lab SUITE=languages
          - lab SUITE=machines
          - lab SUITE=containers
          - lab SUITE=docker
          - lab SUITE=elixir OPTIONS="--only deploys"
          - lab SUITE=each-crate
          - lab SUITE=newest-dependencies
          - dist-check
    runs-on: ubuntu-24.04
    container: { image: "rust:1.95-bookworm", options: --privileged --init }
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: ./.github/actions/debian
      - run: git config --global --add safe.directory "$PWD"
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
        with: { key: "${{ matrix.set }}" }
      - run: make ${{ matrix.set }} STRICT=1
      - if: failure() && matrix.set == 'fuzz'
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: failing-inputs, path: tests/fuzz/artifacts }
      - if: failure() && matrix.set == 'lab SUITE=platforms'
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: logs, path: /tmp/failed-test-*.log }
