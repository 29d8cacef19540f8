#!/usr/bin/env bash
# Stores a million S3 objects on three servers, then wipes each master in turn under load. Exit 1 unless each
# replacement joins and gives the same listing, and no acknowledged write is lost.
#
#   scripts/s3-replace-masters.sh [--objects 1000000] [--join-seconds 180]
#
# For Linux. DULSE names the binary, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
PYTHONPATH=scripts/lib python3 scripts/checks/s3_replace_masters.py "$@"
