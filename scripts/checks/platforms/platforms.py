"""Type-checks the workspace for macOS, tests the portable I/O path, and runs a build for Arm under QEMU.

    scripts/check platforms [PART ...]

    macos         `cargo check --workspace --all-targets` for Apple silicon, without a warning. Nothing is linked.
    portable      With the I/O path of macOS, on this machine: the tests of the volume server's engine and library,
                  the README's commands, and the fixtures of earlier releases.
    arm           For aarch64 Linux: the codec's tests with its golden vectors, the README's first screen, and the
                  fixtures of single servers.
    arm-clusters  The README's cluster, and the fixtures of clusters and of several disks.

The emulated servers keep their usual timeouts, so the parts for Arm need an idle machine.

Needs Linux, rustup, and Debian's gcc-aarch64-linux-gnu, libc6-dev-arm64-cross and qemu-user-static. It installs Rust's
targets, and Zig as the C compiler for macOS. As root, the README's commands also run unchanged in network namespaces.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from entry import run_check
from launcher import run
from process import ScriptError
from servers import say

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ["CHECK_CACHE"])
MACOS, ARM = "aarch64-apple-darwin", "aarch64-unknown-linux-gnu"
ARM_LIBRARIES = "/usr/aarch64-linux-gnu"

# Filters for tests/it. Each must select a test.
SINGLE_SERVERS = (
    "readme::the_first_screen_works",
    "readme::the_quick_start_works",
    "readme::machines::the_first_screen_works",
    "fixtures::",
    "erasure::fixture::",
    "backup::formats::",
)
CLUSTERS = (
    "readme::machines::the_cluster_recipe_works",
    "release_1cc7fb4e::",
    "release_53608ee2::",
    "release_43702c69::",
    "release_8950cd8d::",
    "release_26a5cf9d::",
    "release_6194be87::",
    "release_3f9cc79b::",
    "release_d99a105::",
    "release_dfcfa25::",
)

# Cargo's build scripts pass the target in Apple's spelling, which Zig rejects.
ZIG_CC = """
for argument; do
  shift
  case $argument in --target=* | -mmacosx-version-min=*) ;; *) set -- "$@" "$argument" ;; esac
done
exec {zig} cc -target aarch64-macos.11.0 "$@"
"""


def write_script(name: str, body: str) -> str:
    """Its path stays the same, because cargo rebuilds when that of a compiler changes."""
    path = CACHE / name
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)
    return str(path)


def cargo(command: str, *arguments: str, **variables: str) -> dict[str, str]:
    """Builds without a warning, and returns the executables by target name. Those of tests end in " tests"."""
    options = ["--quiet", "--locked", f"--target-dir={CACHE / 'build'}", "--message-format=json"]
    env = os.environ | {"CARGO_INCREMENTAL": "0"} | variables
    done = subprocess.run(["cargo", command, *options, *arguments], cwd=ROOT, env=env, stdout=subprocess.PIPE)
    messages = [json.loads(line) for line in done.stdout.splitlines()]
    complaints = [each["message"]["rendered"] for each in messages if each["reason"] == "compiler-message"]
    if done.returncode or complaints:
        raise ScriptError(f"cargo {command} {' '.join(arguments)} failed\n{''.join(dict.fromkeys(complaints))}")
    return {
        each["target"]["name"] + (" tests" if each["profile"]["test"] else ""): each["executable"]
        for each in messages
        if each.get("executable")
    }


def run_tests(title: str, command: list[str], *filters: str, directory: Path = ROOT, **variables: str) -> bool:
    """Runs the default tests and the scenarios that the filters select."""
    for each in filters:
        if ": test" not in run(*command, "--list", each):
            raise ScriptError(f"no test matches {each}: update {Path(__file__).name}")
    env = os.environ | variables
    ignored = re.findall(r"^(.*): test$", run(*command, "--list", "--ignored", *filters), re.MULTILINE)
    skipped = [f"--skip={name}" for name in ignored if "::scenario_" not in name]
    arguments = ["--include-ignored", *skipped, *filters]
    done = subprocess.run([*command, *arguments], cwd=directory, env=env, stdout=subprocess.PIPE, text=True)
    result = re.search(r"^test result: ok\. ([1-9].*)", done.stdout, re.MULTILINE)
    if done.returncode or not result:
        say(f"{done.stdout}\n{title}: FAILED")
        return False
    say(f"{title}: {result[1]}")
    return True


def native_build() -> dict[str, str]:
    """The program and its tests for this machine, with the portable I/O path."""
    packages = [f"--package={name}" for name in ("dulse", "dulse-shared", "dulse-volume")]
    targets = ["--lib", "--test=engine", "--test=it"]
    return cargo("test", "--no-run", *packages, *targets, "--features=dulse-volume/portable-io")


def check_macos() -> bool:
    run("rustup", "target", "add", MACOS, cwd=ROOT)
    zig = shlex.join([sys.executable, "-m", "ziglang"])
    cargo(
        "check",
        "--workspace",
        "--all-targets",
        "--keep-going",
        f"--target={MACOS}",
        CC_aarch64_apple_darwin=write_script("macos-cc", ZIG_CC.format(zig=zig)),
        AR_aarch64_apple_darwin=write_script("macos-ar", f'exec {zig} ar "$@"'),
        ZIG_GLOBAL_CACHE_DIR=str(CACHE / "zig"),
    )
    say(f"macos: all targets of the workspace pass cargo check for {MACOS}")
    return True


def check_portable() -> bool:
    built = native_build()
    return all(
        [
            run_tests("portable, system", [built["dulse_shared tests"]], "platform::", "memory::", "clock::", "disk::"),
            run_tests("portable, volume library", [built["dulse_volume tests"]], directory=ROOT / "volume"),
            run_tests("portable, engine", [built["engine tests"]], directory=ROOT / "volume"),
            run_tests(
                "portable, README and fixtures",
                [built["it tests"]],
                *SINGLE_SERVERS,
                *CLUSTERS,
                "large::",
                DULSE_TEST_BINARY=built["dulse"],
            ),
        ]
    )


def emulator() -> list[str]:
    if not (qemu := shutil.which("qemu-aarch64-static") or shutil.which("qemu-aarch64")):
        raise ScriptError("QEMU is missing: apt-get install qemu-user-static")
    # The default CPU has pointer authentication, which is slow to emulate.
    return [qemu, "-cpu", "neoverse-n1", "-L", ARM_LIBRARIES]


def arm_build(command: str, *arguments: str) -> dict[str, str]:
    run("rustup", "target", "add", ARM, cwd=ROOT)
    linker = {"CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER": "aarch64-linux-gnu-gcc"}
    return cargo(command, *arguments, f"--target={ARM}", **linker)


def run_emulated(title: str, filters: tuple[str, ...]) -> bool:
    """The tests run on this machine, and start the emulator where they would start the program."""
    # Five unoptimized servers under emulation saturate two cores with their heartbeats alone.
    program = shlex.join([*emulator(), arm_build("build", "--release", "--bin=dulse")["dulse"]])
    emulated = write_script("arm-dulse", f'exec {program} "$@"')
    tests = [native_build()["it tests"]]
    return run_tests(title, tests, *filters, DULSE_TEST_BINARY=emulated, RUST_TEST_THREADS="1")


def check_arm() -> bool:
    qemu, codec = emulator(), arm_build("test", "--no-run", "--package=dulse-shared-codec")
    return all(
        [
            run_tests("arm, erasure code", [*qemu, codec["codec tests"]]),
            run_tests("arm, MD5", [*qemu, codec["dulse_shared_codec tests"]]),
            run_emulated("arm, README and fixtures", SINGLE_SERVERS),
        ]
    )


def check_arm_clusters() -> bool:
    return run_emulated("arm, clusters", CLUSTERS)


PARTS = {"macos": check_macos, "portable": check_portable, "arm": check_arm, "arm-clusters": check_arm_clusters}


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check platforms")
    parser.add_argument("parts", nargs="*", metavar="PART")
    parts = parser.parse_args().parts or list(PARTS)
    if unknown := set(parts) - set(PARTS):
        parser.error(f"unknown part {min(unknown)!r}: expected {', '.join(PARTS)}")
    failed = [part for part in parts if not PARTS[part]()]
    print(f"{len(parts) - len(failed)} of {len(parts)} parts passed")
    return 1 if failed else 0


if __name__ == "__main__":
    run_check(main)
