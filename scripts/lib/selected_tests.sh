#!/usr/bin/env bash
# Runs `cargo test` with these arguments, and fails if they select no test, which cargo counts as success.
set -euo pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
cargo test "$@" | tee "$log"
if ! grep -q '^running [1-9]' "$log"; then
  echo "error: no test matches: cargo test $*" >&2
  exit 1
fi
