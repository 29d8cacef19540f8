#!/usr/bin/env bash
# Runs the S3 tests of Ceph's s3-tests against one `dulse server`. Exit 1 unless the tests that fail are
# exactly those in scripts/checks/s3_tests_reasons.toml, which gives the reason for each.
#
#   scripts/check s3-tests [CHECKOUT] [--weed] [--postgres] [--only PART] [--website]
#
# CHECKOUT, or S3_TESTS, names a checkout of the tests; only the first does for --website.
# By default the pinned commit is fetched once.
# --weed runs them against SeaweedFS too and counts both; --only those whose names have PART.
# --postgres keeps dulse's catalog in a temporary PostgreSQL server. DULSE and WEED name the programs.
# --website runs the website tests instead, from the last commit that has them. They need Python 3.11 or older.
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=8f0ae7b404a3a2fcf7038bf1e6bf29544fe9b6a3
tests=${S3_TESTS:-}
if [[ " $* " == *" --website "* ]]; then
  commit=ab5496884a97d9d37d3a745d5b0bdd631109a13e
  tests=
  # With its requirements.txt, pip would try every release of boto3, which these tests do not use.
  packages=(boto lxml munch pytest PyYAML requests)
fi
if [[ ${1:--} != -* ]]; then
  tests=$1
  shift
elif [ -z "$tests" ]; then
  tests=$CHECK_CACHE/$commit
  if [ ! -d "$tests/s3tests" ]; then
    git init --quiet "$tests"
    git -C "$tests" fetch --quiet --depth=1 https://github.com/ceph/s3-tests "$commit" ||
      { echo "cannot fetch ceph/s3-tests: set S3_TESTS to a checkout of $commit" >&2; exit 1; }
    git -C "$tests" checkout --quiet "$commit"
  fi
fi
tests=$(realpath "$tests")
[[ -v packages ]] || packages=(-r "$tests/requirements.txt")
python3 -m venv "$SCRATCH/python"
"$SCRATCH/python/bin/pip" install --quiet --disable-pip-version-check "${packages[@]}" pytest-timeout
"$SCRATCH/python/bin/python" scripts/checks/s3_tests.py "$tests" "$@"
