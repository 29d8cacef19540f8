#!/usr/bin/env bash
# 2,000 connections that announce bodies and send little or nothing, 2,000 that take nothing of their answers, 2,000 that
# never end a request's head: the p99 of others' reads and writes beside the undisturbed one, and the memory
# of the server. Exit 1 when a request fails.
#
#   scripts/hostile.sh [--connections 2000] [--dir DIR]
#
# Needs wrk. DULSE names the program, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
command -v wrk >/dev/null || { echo "wrk is not installed: apt-get install wrk" >&2; exit 1; }
find_dulse
python3 scripts/checks/hostile.py "$@"
