# Runs a test of tests/rig many times, on several clusters side by side. Source it from the repository's root.

# prepare_runs LOGS [FAULTS [CLUSTERS]]: builds the rig, empties LOGS, and sets `faults`, `clusters` and `logs`.
prepare_runs() {
  logs=$1 faults=${2:-300} clusters=${3:-3}
  if ! [[ "$faults $clusters" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]]; then
    echo "FAULTS and CLUSTERS must be positive numbers" >&2
    exit 2
  fi
  rig=$(cargo test --workspace --test rig --no-run --message-format=json-render-diagnostics |
    sed -n 's/.*"executable":"\([^"]*\/rig-[^"]*\)".*/\1/p')
  rm -rf "$logs"
  mkdir -p "$logs"
  unset DULSE_RIG_SEED DULSE_RIG_SCHEDULE
  export DULSE_RIG=require DULSE_TEST_BINARY=$DULSE rig logs
}

# run_once NAME FAULTS TEST
run_once() {
  local log="$logs/$1.log"
  if DULSE_RIG_FAULTS=$2 "$rig" "$3" --include-ignored --nocapture >"$log" 2>&1 && grep -q '^result: ' "$log"; then
    sed -n "s/^result: /run $1: /p" "$log"
  else
    echo "run $1 FAILED, see $log"
    grep -m1 -B2 -A3 'panicked at' "$log"
    return 1
  fi
}
export -f run_once

# run_all FAULTS_PER_RUN TEST: exits with 1 if a run fails.
run_all() {
  local number left
  for ((number = 1, left = faults; left > 0; number++, left -= $1)); do
    echo "$number $((left < $1 ? left : $1)) $2"
  done | xargs -P "$clusters" -L 1 bash -c 'run_once "$@"' run_once || exit 1
}
