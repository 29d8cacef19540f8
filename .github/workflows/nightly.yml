# Runs the exhaustive tests, and the long forms of the seeded checks.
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
        check: [engine-deep, exhaustive, life-cycle-simulation, model-deep, operator, s3-model, s3-simulation]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: sudo apt-get install -y postgresql pgbouncer
      - run: sudo env "PATH=$PATH" "HOME=$HOME" scripts/check "$CHECK"
        env:
          CHECK: ${{ matrix.check }}
