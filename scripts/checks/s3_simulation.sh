#!/usr/bin/env bash
# Runs the S3 simulation for many seeds, on all cores. Exit 1 at a violation, with the seed that repeats it.
#
#   scripts/check s3-simulation [SEEDS [PART [FIRST_SEED]]]
#
# 100000 seeds from 0 by default. PART is all, events, forks, increments, replication or runs.
set -euo pipefail
cd "$(dirname "$0")/../.."
seeds=${1:-100000}
first=${3:-0}
case ${2:-all} in
  all) filter=no_seed_violates_an_invariant ;;
  runs) filter=simulation::runs::no_seed_violates_an_invariant ;;
  increments) filter=simulation::seeds::no_seed_violates_an_invariant ;;
  events | forks | replication) filter=simulation::$2::seeds::no_seed_violates_an_invariant ;;
  *) echo "unknown part: $2" >&2 && exit 2 ;;
esac
shards=$(nproc)
# Only the crates that the simulation spends its time in are optimized, so the tests' build is reused.
options=(--locked --quiet --package dulse --package dulse-s3-gateway --package dulse-catalog --lib
  --config profile.dev.package.dulse-s3-gateway.opt-level=3
  --config profile.dev.package.dulse-s3-store.opt-level=3
  --config profile.dev.package.dulse-catalog.opt-level=3)
cargo test "${options[@]}" --no-run
pids=()
for ((shard = 0; shard < shards; shard++)); do
  DULSE_S3_SEEDS="$((first + seeds * shard / shards))..$((first + seeds * (shard + 1) / shards))" \
    scripts/lib/selected_tests.sh "${options[@]}" -- --nocapture "$filter" &
  pids+=($!)
done
status=0
for pid in "${pids[@]}"; do
  wait "$pid" || status=1
done
exit "$status"
