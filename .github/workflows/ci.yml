# Runs .ci/run for each change.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The chart is compared with the last release's.
          fetch-depth: 0
          persist-credentials: false
      # As root it installs what is missing, and runs the fault tests in network namespaces.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run
