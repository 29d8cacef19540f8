"""Compiles and packages the binary under test."""

import argparse
import os
from pathlib import Path

from commands import BUILD_LIMIT_S, ROOT, SCRATCH, run

CARGO_PREFIX = SCRATCH / "cargo"
PACKAGES = SCRATCH / "package"
# The binary in the packages.
BINARY = SCRATCH / "dulse"
# Shared by the checks, so that dependencies are compiled once.
CARGO_TARGET = ROOT / "target/install"


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser()
    parser.add_argument("--profile", default="release")
    return parser


def prebuilt() -> Path | None:
    return Path(named).resolve() if (named := os.environ.get("DULSE")) else None


def context() -> Path:
    """What the images are built from."""
    return PACKAGES if prebuilt() else ROOT


def forget_own_crates(profile: str) -> None:
    """Otherwise cargo takes what it compiled from one copy of the sources for a build of another."""
    CARGO_TARGET.mkdir(parents=True, exist_ok=True)
    # Cargo cleans only a directory with this tag, and writes it only into one that it has created.
    (CARGO_TARGET / "CACHEDIR.TAG").write_text("Signature: 8a477f597d28d172789f06886806bc55\n")
    run("cargo", "clean", "--locked", "--workspace", "--profile", profile, "--target-dir", CARGO_TARGET, cwd=ROOT)


def cargo_install(profile: str, *source: str) -> Path:
    forget_own_crates(profile)
    options = ["--locked", "--profile", profile, "--target-dir", str(CARGO_TARGET), "--root", str(CARGO_PREFIX)]
    run("cargo", "install", *options, *source, cwd=SCRATCH, limit_s=BUILD_LIMIT_S)
    return CARGO_PREFIX / "bin/dulse"


def package(binary: Path) -> None:
    """Puts the tarball and the wheel in PACKAGES."""
    run("strip", "-o", BINARY, binary)
    run(ROOT / "scripts/package.sh", BINARY, env=os.environ | {"PACKAGE_PARENT": str(SCRATCH)})
