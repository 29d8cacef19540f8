#!/usr/bin/env bash
# Runs the S3 tests of Ceph's s3-tests against one `dulse server`. Exit 1 unless the tests that fail are
# exactly those in scripts/checks/s3_tests_reasons.toml, which gives the reason for each.
#
#   git clone https://github.com/ceph/s3-tests ../s3-tests
#   scripts/s3-tests.sh ../s3-tests [--weed] [--postgres] [--only PART]
#
# --weed runs them against SeaweedFS too and counts both; --only those whose names have PART.
# --postgres keeps dulse's catalog in a temporary PostgreSQL server. DULSE and WEED name the programs.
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
