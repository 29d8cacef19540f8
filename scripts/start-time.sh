#!/usr/bin/env bash
# `dulse server` on an empty directory: the time to the first write, and memory and CPU when idle.
#
#   scripts/start-time.sh [--runs 5] [--dir DIR] [--weed]
#
# --weed measures SeaweedFS's idle processor time too. DULSE names the program, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
case " $* " in *" --weed "*) find_weed ;; esac
python3 scripts/checks/start_time.py "$@"
