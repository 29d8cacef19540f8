# Looks for advisories against the dependencies, and runs the soak with new seeds. The checks with long builds have jobs of
# their own, so that they run every night.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: bash .ci/deny advisories

  soak:
    strategy:
      fail-fast: false
      matrix:
        checks:
          - exhaustive
          - platforms
          - model-deep mutations
          - --skip exhaustive --skip platforms --skip model-deep --skip mutations
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v5
        with:
          # Some checks read the last release's commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/check-tools
      - run: sudo env "PATH=$PATH" "HOME=$HOME" scripts/check soak --minutes 300 ${{ matrix.checks }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ strategy.job-index }}
          path: target/checks/soak/*.log
