#!/usr/bin/env bash
# Runs the tests and scenarios of S3 and of backups with the catalog in PostgreSQL, behind PgBouncer.
#
#   scripts/check s3-postgres
#
# .ci/run repeats only one test of each feature on PostgreSQL.
set -euo pipefail
cd "$(dirname "$0")/../.."
bash .ci/postgres --all
