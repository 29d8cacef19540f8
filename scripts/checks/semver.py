"""Compares the public Rust API of the library crates with that of the last release, using cargo-semver-checks.

    scripts/check semver [--build-dir DIR]

Additions pass. Exit 1 for a removed item, a new field or variant of an exhaustive type, or any other change that the
tool rejects in a minor release. Version numbers have no effect: a step such as 0.1 to 0.2 permits no break either.
It does not compare the types of fields and parameters. Internal crates promise no API, so their items are compared only
where a released crate re-exports them.

Needs the release's commit in the clone. Unless the pinned version of the tool is on PATH, the first run builds it.
--build-dir names a target directory whose dependencies clippy has already checked. Its workspace crates are removed.
"""

import argparse
import hashlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from process import ScriptError
from release import RELEASE
from rustdoc_json import join
from servers import say

ROOT = Path(__file__).resolve().parents[2]
# It must read the rustdoc JSON of the compiler in rust-toolchain.toml.
TOOL, TOOL_VERSION = "cargo-semver-checks", "0.50.0"
TOOL_FOUND_VIOLATIONS = 100
RELEASED_CRATES = [
    f"dulse_{name}" for name in ("catalog", "client", "codec", "master", "postgres", "s3", "shared", "volume")
]
# The tool's own flags. It needs the private items to tell which types a caller can construct or implement.
RUSTDOC_FLAGS = (
    "-Z unstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow"
)


def is_pinned_tool(program: str | Path) -> bool:
    if not shutil.which(program):
        return False
    version = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
    return version.split() == [TOOL, TOOL_VERSION]


def find_tool(cache: Path, scratch: Path) -> str | Path:
    installed = cache / "bin" / TOOL
    for program in (TOOL, installed):
        if is_pinned_tool(program):
            return program
    say(f"installing {TOOL} {TOOL_VERSION} in {cache}")
    command = ["cargo", "install", "--quiet", "--locked", "--debug", f"{TOOL}@{TOOL_VERSION}"]
    command += [f"--root={cache}", f"--target-dir={scratch / 'tool'}"]
    # Its manifest optimizes all dependencies even in a debug build, which costs far more time than it saves here.
    for setting in ("debug=false", "incremental=false", 'package."*".opt-level=0'):
        command += ["--config", f"profile.dev.{setting}"]
    subprocess.run(command, cwd=ROOT, check=True)
    return installed


def document(source: Path, build: Path, output: Path) -> None:
    """Writes the rustdoc JSON of the library crates in `source` to the new directory `output`.

    The tool could do that itself, but would ignore Cargo.lock, and build each crate separately.
    """
    # Only rustdoc gets the variable that unlocks its JSON: build scripts watch it, so cargo would rebuild everything.
    rustdoc = Path(os.environ["SCRATCH"], "rustdoc")
    rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
    rustdoc.chmod(0o755)
    env = os.environ | {"CARGO_INCREMENTAL": "0", "RUSTDOC": str(rustdoc), "RUSTDOCFLAGS": RUSTDOC_FLAGS}
    workspace = ["--quiet", "--locked", "--workspace", f"--manifest-path={source}/Cargo.toml", f"--target-dir={build}"]
    # Both trees share the dependencies' build. Cargo goes by modification times, and would take one tree's crates for
    # the other's.
    subprocess.run(["cargo", "clean", *workspace], cwd=ROOT, env=env, check=True)
    shutil.rmtree(build / "doc", ignore_errors=True)
    subprocess.run(["cargo", "doc", "--lib", "--no-deps", *workspace], cwd=ROOT, env=env, check=True)
    for crate in RELEASED_CRATES:
        joined = join(crate, lambda name: json.loads((build / "doc" / f"{name}.json").read_text()), is_internal)
        (build / "doc" / f"{crate}.json").write_text(json.dumps(joined))
    shutil.move(build / "doc", output)


def is_internal(crate: str) -> bool:
    return crate.startswith("dulse_") and crate not in RELEASED_CRATES


def released_api(cache: Path, scratch: Path, build: Path) -> Path:
    """The directory with the release's rustdoc JSON, which depends on the compiler and on these scripts."""
    settings = subprocess.check_output(["rustdoc", "--version"], cwd=ROOT)
    settings += Path(__file__).read_bytes() + (ROOT / "scripts/lib/rustdoc_json.py").read_bytes()
    output = cache / f"{RELEASE}-{hashlib.sha256(settings).hexdigest()[:8]}"
    if not output.exists():
        say(f"documenting release {RELEASE}")
        archive, source = scratch / "release.tar", scratch / RELEASE
        if subprocess.run(["git", "archive", f"--output={archive}", RELEASE], cwd=ROOT, check=False).returncode:
            raise ScriptError(f"cannot read commit {RELEASE}: run this in a clone with its full history")
        shutil.unpack_archive(archive, source)
        document(source, build, output)
    return output


def is_compatible(tool: str | Path, released: Path, current: Path) -> bool:
    say(f"\n{released.stem}")
    # An explicit release type selects the lints by itself. Only one that is derived from 0.x versions is shifted.
    options = ["--release-type=minor", f"--baseline-rustdoc={released}", f"--current-rustdoc={current}"]
    status = subprocess.run([tool, "semver-checks", *options], check=False).returncode
    if status not in (0, TOOL_FOUND_VIOLATIONS):
        raise ScriptError(f"{TOOL} could not check {released.stem}: exit status {status}")
    return status == 0


def main() -> None:
    cache, scratch = Path(os.environ["CHECK_CACHE"]), Path(os.environ["SCRATCH"])
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build-dir", type=Path, default=cache / "build")
    build = parser.parse_args().build_dir.resolve()
    tool = find_tool(cache, scratch)
    released = released_api(cache, scratch, build)
    crates = [released / f"{crate}.json" for crate in RELEASED_CRATES]
    say("documenting the working tree")
    current = scratch / "current"
    document(ROOT, build, current)
    broken = [crate.stem for crate in crates if not is_compatible(tool, crate, current / crate.name)]
    print(f"\n{len(crates)} crates compared with {RELEASE}; incompatible: {', '.join(broken) or 'none'}")
    sys.exit(1 if broken else 0)


if __name__ == "__main__":
    try:
        main()
    except (ScriptError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
