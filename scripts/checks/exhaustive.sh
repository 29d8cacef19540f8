#!/usr/bin/env bash
# Runs the exhaustive Cargo tests: all seeds, and the long scenarios.
#
#   scripts/check exhaustive
set -euo pipefail
cd "$(dirname "$0")/../.."
exec scripts/lib/selected_tests.sh --workspace --tests -- --ignored exhaustive_
