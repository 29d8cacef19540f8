# Runs the long forms of the seeded checks, and compares the public Rust API with the last release's.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        check: [engine-deep, life-cycle-simulation, model-deep, operator, s3-model, s3-simulation, semver]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # semver reads the last release's commit.
          fetch-depth: 0
          persist-credentials: false
      - run: sudo env "PATH=$PATH" "HOME=$HOME" scripts/check "$CHECK"
        env:
          CHECK: ${{ matrix.check }}
