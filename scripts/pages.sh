#!/usr/bin/env bash
# The pages in a real browser: a cluster under load loses a server, says so, repairs itself and is
# healthy again; tables sort and filter, files are stored and read, all of it dark, on a telephone, and with
# 5,000 volumes. Exits 1 when something is wrong, loaded from elsewhere or an error on the console.
#
#   scripts/pages.sh [--pictures docs/pictures] [--dir DIR] [--only night|files|many-volumes]...
#
# Needs the packages chromium, chromium-driver and iproute2, and root or user namespaces. --pictures says where
# screenshots go. DULSE names the program, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
python3 scripts/checks/pages.py "$@"
