#!/usr/bin/env bash
# Runs the exhaustive Cargo tests: all seeds, and the long scenarios. Those of S3 also run on PostgreSQL.
#
#   scripts/check exhaustive
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts/lib/selected_tests.sh --workspace --tests --no-fail-fast -- --ignored exhaustive_
bash .ci/postgres --exhaustive
