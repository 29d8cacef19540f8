#!/usr/bin/env bash
# Injects process, network and disk faults into a cluster under fid load. Exit 1 at the first violation.
#
#   scripts/check chaos [RUNS]
#
# Each run has four clusters in turn, of three masters and three volume servers with two replicas. Servers are killed,
# paused, partitioned, restarted and wiped. Disks fill up, fail, and return wrong bytes or an older state. In the
# fourth cluster, each fault comes beside another server's slow syncs. Meanwhile clients write, read and delete, and race
# for one file. Each file's history must be linearizable, and ends with a read of every replica.
#
# 10 runs by default, five minutes each. Needs root, iproute2 and strace. A failure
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
  if ! cargo test --quiet --workspace --test rig exhaustive_a_cluster_ -- --ignored --nocapture >"$log" 2>&1; then
    cat "$log"
    exit 1
  fi
  faults=$((faults + $(grep -o "DULSE_RIG_SCHEDULE='.*'" "$log" | tr , '\n' | grep -cvE '^ (wait|heal)')))
  echo "run $run of $runs, seeds $(sed -n 's/^repeat: DULSE_RIG_SEED=\([0-9]*\) .*/\1/p' "$log" | paste -sd ' '):"
  grep 'longest gap' "$log"
done
echo "$runs runs, $faults faults: every history is linearizable"
