#!/usr/bin/env bash
# Injects process, network and disk faults into a cluster under fid load. Exit 1 at the first violation.
#
#   scripts/check chaos [RUNS]
#
# Each run has three clusters in turn, of three masters and three volume servers with two replicas. Servers are killed,
# paused, partitioned, restarted and wiped. Disks fill up, fail, and return wrong bytes or an older state. Meanwhile
# clients write, read and delete. Every response is checked, and in the end every replica of every file.
#
# 10 runs by default, two minutes each. Needs root and iproute2; disks fail only where strace is installed. A failure
# prints the command that repeats it. DULSE names the program, otherwise it is that of `cargo test`.
set -euo pipefail
cd "$(dirname "$0")/../.."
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
