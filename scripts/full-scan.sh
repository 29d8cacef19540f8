#!/usr/bin/env bash
# Opening a volume of 10 GiB without its index, the page cache empty, beside what `dd` reads from the
# same file. Twice, with ten million needles and with larger ones.
#
#   scripts/full-scan.sh [--gib 10] [--rounds 3] [--dir DIR]
#
# Needs root (to empty the page cache), python3, and room for the volume. BENCH names the program,
# otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
python3 scripts/checks/full_scan.py "$@"
