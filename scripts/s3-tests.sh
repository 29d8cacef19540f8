#!/usr/bin/env bash
# Runs the S3 tests of Ceph's s3-tests against one `dulse server`. Exit 1 when one fails that is known to pass:
# scripts/checks/s3_tests.txt has the names. Exit 1 also unless the tests that fail are exactly those in
# scripts/checks/s3_tests_reasons.toml, which gives the reason for each.
#
#   git clone https://github.com/ceph/s3-tests ../s3-tests
#   scripts/s3-tests.sh ../s3-tests [--weed] [--postgres] [--only PART] [--update]
#
# --weed runs them against SeaweedFS too and counts both; --only those whose names have PART; --update writes
# the list anew. --postgres keeps dulse's catalog in a temporary PostgreSQL server. DULSE and WEED name the programs.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
case " $* " in *" --weed "*) find_weed ;; esac
export AWS_EC2_METADATA_DISABLED=true
tests=$(realpath "$1")
python3 -m venv "$SCRATCH/python"
"$SCRATCH/python/bin/pip" install --quiet --disable-pip-version-check -r "$tests/requirements.txt" pytest-timeout
"$SCRATCH/python/bin/python" scripts/checks/s3_tests.py "$tests" "${@:2}"
