#!/usr/bin/env bash
# Searches the large cases of the replication and erasure coding models in full.
#
#   scripts/check model-deep [PART_OF_A_TEST'S_NAME]
#
# The largest has 22 million states, and takes minutes and gigabytes. Exit 1 if an invariant can be violated; the
# shortest way to that is printed.
set -euo pipefail
cd "$(dirname "$0")/../.."
exec cargo test -p dulse-tests-model -- --ignored --nocapture --test-threads 1 "$@"
