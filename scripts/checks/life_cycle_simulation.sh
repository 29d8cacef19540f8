#!/usr/bin/env bash
# Runs the masters' life-cycle simulation for many seeds. Exit 1 at a violation, with the seed that repeats it.
#
#   scripts/check life-cycle-simulation [SEEDS] [--first=SEED] [--debug]    # 50000 by default
#
# --debug reuses the tests' build instead of making a release build, and runs slower.
set -euo pipefail
cd "$(dirname "$0")/../.."
seeds=50000
profile=(--release)
for argument in "$@"; do
  if [ "$argument" = --debug ]; then
    profile=()
  elif [[ $argument =~ ^--first=[0-9]+$ ]]; then
    export DULSE_LIFE_CYCLE_FIRST=${argument#*=}
  elif [[ $argument =~ ^[1-9][0-9]*$ ]]; then
    seeds=$argument
  else
    echo "error: expected a positive number of seeds, --first=SEED or --debug, not '$argument'" >&2
    exit 2
  fi
done
name=simulation::life_cycle::runs::every_seed
DULSE_LIFE_CYCLE_SEEDS=$seeds scripts/lib/selected_tests.sh --locked --quiet "${profile[@]}" \
  --package dulse --package dulse-master-core --lib "$name" -- --nocapture || exit 1
