#!/usr/bin/env bash
# Clusters of three masters and three volume servers with two copies, under random faults, three clusters in
# each run, one after the other: servers are killed, stopped, cut off, restarted and wiped; disks are full,
# fail, give wrong bytes or an older state; meanwhile clients write, read and delete. Every answer is
# checked, and every copy of every file in the end. Exit 1 at the first finding.
#
#   scripts/chaos.sh [RUNS]
#
# 10 runs unless told otherwise, two minutes each. For root on Linux with iproute2; disks fail only where
# strace is installed. A failure prints the command that repeats it. DULSE names the program,
# otherwise it is that of `cargo test`.
set -euo pipefail
cd "$(dirname "$0")/.."
runs=${1:-10}
log=$(mktemp)
trap 'rm -f "$log"' EXIT
export DULSE_RIG=require
[ -z "${DULSE:-}" ] || export DULSE_TEST_BINARY=$DULSE
faults=0
for run in $(seq 1 "$runs"); do
  if ! cargo test --quiet --workspace --test rig a_cluster_survives_random_faults -- --ignored --nocapture >"$log" 2>&1; then
    cat "$log"
    exit 1
  fi
  faults=$((faults + $(grep '^repeat: ' "$log" | tr -cd , | wc -c) + $(grep -c '^repeat: ' "$log")))
  echo "run $run of $runs, seeds $(sed -n 's/^repeat: DULSE_RIG_SEED=\([0-9]*\) .*/\1/p' "$log" | paste -sd ' '):"
  grep 'longest gap' "$log"
done
echo "$runs runs, $faults faults: nothing lost, nothing wrong, nothing back, all copies equal"
