#!/usr/bin/env bash
# Measures one vacuum of a half-deleted volume: its rate, its memory and how long it pauses writes.
#
#   scripts/check compaction [--gigabytes N] [--needle-bytes N] [--dir DIR]
#
# Needs one and a half times the volume's size in free space.
set -euo pipefail
cd "$(dirname "$0")/../.."
exec cargo bench --locked --quiet --package dulse-volume --bench compaction -- "$@"
