#!/usr/bin/env bash
# S3 clients race through three gateways while servers are killed, paused and partitioned, masters are wiped and
# catalog bits flip. Exit 1 if anything is lost, resurrected or dangling. See docs/chaos.md.
#
#   scripts/check s3-chaos [FAULTS [CLUSTERS]]
#
# 300 faults unless told otherwise, in runs of 30, on 3 clusters side by side. For root on Linux with iproute2.
# Each run's log stays in target/s3-chaos.
set -euo pipefail
cd "$(dirname "$0")/../.."
faults=${1:-300} clusters=${2:-3} per_run=30
if ! [[ "$faults $clusters" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]]; then
  echo "FAULTS and CLUSTERS must be positive numbers" >&2
  exit 2
fi
rig=$(cargo test --workspace --test rig --no-run --message-format=json-render-diagnostics |
  sed -n 's/.*"executable":"\([^"]*\/rig-[^"]*\)".*/\1/p')
logs=target/s3-chaos
rm -rf "$logs"
mkdir -p "$logs"
unset DULSE_RIG_SEED DULSE_RIG_SCHEDULE
export DULSE_RIG=require DULSE_TEST_BINARY=$DULSE rig logs

run() {
  local log="$logs/$1.log"
  if DULSE_RIG_FAULTS=$2 "$rig" s3_survives_random_faults --nocapture >"$log" 2>&1 && grep -q '^result: ' "$log"; then
    sed -n "s/^result: /run $1: /p" "$log"
  else
    echo "run $1 FAILED, see $log"
    grep -m1 -B2 -A3 'panicked at' "$log"
    return 1
  fi
}
export -f run

SECONDS=0
for ((number = 1, left = faults; left > 0; number++, left -= per_run)); do
  echo "$number $((left < per_run ? left : per_run))"
done | xargs -P "$clusters" -L 1 bash -c 'run "$@"' run || exit 1
sed -n "s/.*DULSE_RIG_SCHEDULE='\(.*\)'.*/\1/p" "$logs"/*.log | tr , '\n' | awk '{ print $1 }' | sort | uniq -c
echo "$faults faults in $SECONDS s: nothing lost, resurrected or dangling"
