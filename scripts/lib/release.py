"""The last release, which checks compare the current code with."""

import os
import shutil
from pathlib import Path

from launcher import run
from programs import executable
from servers import say

# The commit of the last release, 0.5.0.
RELEASE = "1cc7fb4e"
BUILDS = ("released", "current")
BUILD_LIMIT_S = 3 * 3600


def binary_of(build: str) -> str:
    """The program of one of BUILDS."""
    return released_binary() if build == "released" else os.environ["DULSE"]


def released_source() -> Path:
    """The files of the release, which all checks share."""
    source = Path(os.environ["CHECK_CACHE"]).with_name(f"source-{RELEASE}")
    if not source.exists():
        say(f"extracting release {RELEASE}, which needs a clone with its full history")
        archive, partial = Path(os.environ["SCRATCH"], f"{RELEASE}.tar"), source.with_suffix(".partial")
        run("git", "archive", f"--output={archive}", RELEASE, cwd=Path(__file__).parents[2])
        shutil.unpack_archive(archive, partial)
        partial.rename(source)
    return source


def released_binary(optimized: bool = True) -> str:
    """RELEASED_DULSE, or a build of RELEASE. One that is not optimized is built much sooner."""
    if named := os.environ.get("RELEASED_DULSE"):
        return executable(named)
    source, flags = released_source(), ["--release"] if optimized else []
    say(f"building release {RELEASE}, unless that was done")
    # In this tree's target directory, cargo could mistake one version's crates for the other's.
    env = os.environ | {"CARGO_TARGET_DIR": "target", "CARGO_INCREMENTAL": "0"}
    run("cargo", "build", "--locked", *flags, cwd=source, env=env, limit_s=BUILD_LIMIT_S)
    return str(source / "target" / ("release" if optimized else "debug") / "dulse")
