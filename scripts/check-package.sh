#!/usr/bin/env bash
# From the packages that scripts/package.sh made to a file that was stored and fetched, as somebody gets there who
# has neither Rust nor a network: prints the seconds it took by tarball and by wheel.
#
#   scripts/check-package.sh [ROOT]
#
# ROOT is a directory with a bare Linux, as `debootstrap --variant=minbase --include=curl,python3-venv` makes it.
# Without it this machine's /usr/bin serves, with an empty home.
set -euo pipefail
cd "$(dirname "$0")/.."
root=${1:-}
place=$(mktemp -d "$root/tmp/dulse-package.XXXXXX")
trap 'rm -rf "$place"' EXIT
cp "${PACKAGE_PARENT:-target}"/package/dulse-* "$place"

cat >"$place/check.sh" <<'CHECK'
set -euo pipefail
cd "$HOME"
head -c 100000 /dev/urandom >file

store_and_fetch() {
  local program=$1 answer url
  "$program" server >log 2>&1 &
  until answer=$(curl -fs -F file=@file http://127.0.0.1:9333/submit); do
    kill -0 $! || { cat log; exit 1; }
    sleep 0.02
  done
  url=$(sed 's/.*"fileUrl":"\([^"]*\)".*/\1/' <<<"$answer")
  curl -fsS "http://$url" | cmp - file
}

report() {
  local milliseconds=$(((${EPOCHREALTIME/./} - ${2/./}) / 1000))
  printf '%s: stored and fetched after %d.%03d s\n' "$1" $((milliseconds / 1000)) $((milliseconds % 1000))
  kill %% && wait %%
}

started=$EPOCHREALTIME
tar -xf dulse-*.tar.gz
store_and_fetch dulse-*-linux/bin/dulse
report tarball "$started"

started=$EPOCHREALTIME
python3 -m venv venv
venv/bin/pip install --quiet --no-index --disable-pip-version-check dulse-*.whl
store_and_fetch venv/bin/dulse
report wheel "$started"
CHECK

# What is started there ends with it.
unshare --map-root-user --net --pid --fork --kill-child --mount-proc sh -c 'ip link set lo up && exec "$@"' - \
  chroot "${root:-/}" env -i PATH=/usr/bin:/bin HOME="${place#"$root"}" bash "${place#"$root"}/check.sh"
