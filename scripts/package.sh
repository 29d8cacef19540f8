#!/usr/bin/env bash
# Makes what people install who have no Rust, in target/package/: a tarball with the program, its completions, man
# pages and systemd unit, and a Python wheel that carries the program alone. The program is static: it runs on any
# Linux of this machine's architecture. The only time in the archives is the commit's.
#
#   scripts/package.sh [BINARY]
#
# With BINARY, nothing is compiled, and the packages are only as portable as that file.
# PACKAGE_PARENT replaces target/ as the directory that gets package/.
#
# Needs Rust with its target for musl, musl-gcc and python3.
set -euo pipefail
program=${1:+$(realpath -e "$1")}
cd "$(dirname "$0")/.."
machine=$(uname -m)
target=$machine-unknown-linux-musl
out=${PACKAGE_PARENT:-target}/package

refuse() {
  echo "package: $1" >&2
  exit 1
}
if [ -z "$program" ]; then
  [ -d "$(rustc --print sysroot)/lib/rustlib/$target" ] ||
    refuse "Rust cannot build for $target yet: rustup target add $target"
  command -v musl-gcc "$machine-linux-musl-gcc" >/dev/null ||
    refuse "there is no C compiler for musl: apt-get install musl-tools (elsewhere the package may be musl-gcc or musl)"

  # What panics and logs say of the source are names, not places on this machine.
  registry=${CARGO_HOME:-$HOME/.cargo}/registry/src
  export RUSTFLAGS="${RUSTFLAGS:-} --remap-path-prefix=$registry=crates --remap-path-prefix=$PWD=dulse"
  cargo build --locked --profile dist --target "$target"
  program=${CARGO_TARGET_DIR:-target}/$target/dist/dulse
fi
# The time that archives give to their files: zip knows none before 1980, and git may not be there.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 315532800)}
export SOURCE_DATE_EPOCH

version=$("$program" --version | cut -d ' ' -f 2)
name=dulse-$version-$machine-linux
rm -rf "$out"
tree=$out/$name
# Where a system looks for them when the tarball is unpacked in /usr/local.
install -D "$program" "$tree/bin/dulse"
mkdir -p "$tree"/share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/dulse}
"$program" man "$tree/share/man/man1"
"$program" completions bash >"$tree/share/bash-completion/completions/dulse"
"$program" completions zsh >"$tree/share/zsh/site-functions/_dulse"
"$program" completions fish >"$tree/share/fish/vendor_completions.d/dulse.fish"
install -D -m 644 scripts/deploy/dulse.service "$tree/lib/systemd/system/dulse.service"
install -m 644 README.md LICENSE "$tree/share/doc/dulse"
python3 scripts/lib/licences.py "$target" >"$tree/share/doc/dulse/LICENSES-OF-OTHERS"

tar --sort=name --owner=0 --group=0 --numeric-owner --mode=go=u-w --mtime="@$SOURCE_DATE_EPOCH" \
  -C "$out" -c "$name" | gzip -9n >"$out/$name.tar.gz"
python3 scripts/lib/wheel.py "$tree" "$version" "$machine" "$out"
rm -r "$tree"
(cd "$out" && sha256sum -- * >SHA256SUMS && ls -l)
