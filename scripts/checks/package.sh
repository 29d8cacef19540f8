#!/usr/bin/env bash
# Packages the binary under test, installs the tarball and the wheel, and stores a file with each.
#
#   scripts/check package
#
# It compiles nothing. To test the static build, run scripts/package.sh and then scripts/check-package.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PACKAGE_PARENT=$SCRATCH
scripts/package.sh "$DULSE"
scripts/check-package.sh
