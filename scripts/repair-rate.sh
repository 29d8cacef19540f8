#!/usr/bin/env bash
# A volume server with 20 volumes of 200 MB is lost, and the two others make copies of them at 50 MB/s each:
# how fast that is, and how long reads take meanwhile.
#
#   scripts/repair-rate.sh [--dir DIR] [--volumes N] [--rate MB]
#
# Needs python3 and 13 GB of disk; DULSE names the program, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
python3 scripts/checks/repair_rate.py "$@"
