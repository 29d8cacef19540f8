#!/usr/bin/env bash
# Upgrades three servers and a standalone gateway one by one under S3 load, then finalizes the upgrade. Exit 1 if
# anything is lost or changed, or if the old binary is still admitted afterwards.
#
#   scripts/s3-upgrade.sh OLD_BINARY [--objects 5500] [--writes 200]
#
# For Linux. DULSE names the new binary, otherwise it is built.
set -euo pipefail
old=$(realpath "${1:?name the old binary}")
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
PYTHONPATH=scripts/lib python3 scripts/checks/s3_upgrade.py "$old" "${@:2}"
