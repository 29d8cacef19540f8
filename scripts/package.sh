#!/usr/bin/env bash
# Makes what people install who have no Rust, in target/package/: a tarball with the program, its completions, man
# pages and systemd unit, and a Python wheel that carries the program alone. They are for this machine's system
# and architecture. On Linux the program is static. The only time in the archives is the commit's.
#
#   scripts/package.sh [BINARY]
#
# With BINARY, nothing is compiled, and the packages are only as portable as that file.
# PACKAGE_PARENT replaces target/ as the directory that gets package/.
#
# Needs Rust, python3 and GNU tar. Linux also needs Rust's target for musl, and musl-gcc.
set -euo pipefail
program=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
out=${PACKAGE_PARENT:-target}/package

refuse() {
  echo "package: $1" >&2
  exit 1
}
machine=$(uname -m | sed s/arm64/aarch64/)
case $(uname -s) in
  Linux) system=linux target=$machine-unknown-linux-musl sha256=(sha256sum) ;;
  Darwin)
    system=macos target=$machine-apple-darwin sha256=(shasum -a 256)
    # The first version with pwritev.
    export MACOSX_DEPLOYMENT_TARGET=11.0
    ;;
  *) refuse "dulse runs only on Linux and macOS" ;;
esac
tar=$(command -v gtar || echo tar)
[[ $("$tar" --version) == *GNU* ]] || refuse "reproducible archives need GNU tar; on macOS: brew install gnu-tar"

if [ -z "$program" ]; then
  [ -d "$(rustc --print sysroot)/lib/rustlib/$target" ] ||
    refuse "Rust cannot build for $target yet: rustup target add $target"
  [ "$system" = macos ] || command -v musl-gcc "$machine-linux-musl-gcc" >/dev/null ||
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
name=dulse-$version-$machine-$system
rm -rf "$out"
tree=$out/$name
# Where a system looks for them when the tarball is unpacked in /usr/local.
mkdir -p "$tree/bin"
install "$program" "$tree/bin/dulse"
mkdir -p "$tree"/share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/dulse}
"$program" man "$tree/share/man/man1"
"$program" completions bash >"$tree/share/bash-completion/completions/dulse"
"$program" completions zsh >"$tree/share/zsh/site-functions/_dulse"
"$program" completions fish >"$tree/share/fish/vendor_completions.d/dulse.fish"
if [ "$system" = linux ]; then
  install -D -m 644 scripts/deploy/dulse.service "$tree/lib/systemd/system/dulse.service"
  install -m 644 scripts/deploy/dulse.logrotate "$tree/share/doc/dulse"
fi
install -m 644 README.md LICENSE "$tree/share/doc/dulse"
python3 scripts/lib/licences.py "$target" >"$tree/share/doc/dulse/LICENSES-OF-OTHERS"

"$tar" --sort=name --owner=0 --group=0 --numeric-owner --mode=go=u-w --mtime="@$SOURCE_DATE_EPOCH" \
  -C "$out" -c "$name" | gzip -9n >"$out/$name.tar.gz"
python3 scripts/lib/wheel.py "$tree" "$version" "$target" "$out"
rm -r "$tree"
(cd "$out" && "${sha256[@]}" -- * >SHA256SUMS && ls -l)
