name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # The sets of .ci/run, and those that it has no time for. They need the packages of Debian 12, root and namespaces.
  linux:
    strategy:
      fail-fast: false
      matrix:
        set:
          - test
          - lint
          - test-long
          - lab SUITE="servers newest-otp"
          - sim
          - lab SUITE=faults
          - lab SUITE=memcheck
          - lab SUITE="netsplits failover"
          - lab SUITE=pods
          - lab SUITE="plugin-release ec2"
          - semver
          - lab SUITE=elixir
          - lab SUITE=upgrade
    runs-on: ubuntu-24.04
    container: { image: "rust:1.95-bookworm", options: --privileged --init }
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # `make semver` and the upgrade suite need the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: ./.github/actions/debian
      - run: git config --global --add safe.directory "$PWD"
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
        with: { key: "${{ matrix.set }}" }
      - run: make ${{ matrix.set }} STRICT=1

  macos:
    runs-on: macos-15
    # The code has never run on a Mac, so a failure here doesn't hold up a release for Linux.
    continue-on-error: true
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - run: make test

  windows:
    runs-on: windows-2025
    # The library has only run under Wine, so a failure here doesn't hold up a release for Linux.
    continue-on-error: true
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - run: cargo test --locked --package portable-node
      - run: cargo check --locked --package strategy-k8s

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - name: Check the code with the compiler of `rust-version`
        run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal --no-self-update
          rustup run "$rust" cargo check --locked --workspace --all-targets

  otp:
    strategy:
      fail-fast: false
      matrix:
        include:
          # The other tests start their nodes with the module `peer`, which OTP 24 lacks.
          - { otp: "24", elixir: "1.13", rebar3: "3.22", options: test/install_test.exs }
          - { otp: "29", elixir: "1.20", rebar3: "3", options: "" }
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: erlef/setup-beam@54075bcc5e249e4758d363f27d099f55d843f124 # v1.24.1
        with:
          otp-version: ${{ matrix.otp }}
          elixir-version: ${{ matrix.elixir }}
          rebar3-version: ${{ matrix.rebar3 }}
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make lab SUITE=elixir OPTIONS="--include rebar3 ${{ matrix.options }}"
