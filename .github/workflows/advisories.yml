# A new advisory needs no commit, so this check also runs every day.
name: Advisories

on:
  schedule:
    - cron: "23 5 * * *"
  pull_request:
    paths: ["**/Cargo.lock", deny.toml]
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: Swatinem/rust-cache@779680da715d629ac1d338a641029a2f4372abb5 # v2.8.2
      - run: scripts/setup/cargo.sh deny
      - run: cargo deny check advisories
