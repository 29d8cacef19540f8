"""The last release, which checks compare the current code with."""

import os
import shutil
from pathlib import Path

from launcher import run
from programs import executable
from servers import say

# The commit of 0.1.1.
RELEASE = "6194be87"
BUILD_LIMIT_S = 3 * 3600


def released_binary() -> str:
    """RELEASED_DULSE, or a build of RELEASE that all checks share."""
    if named := os.environ.get("RELEASED_DULSE"):
        return executable(named)
    binary = Path(os.environ["CHECK_CACHE"]).with_name(f"dulse-{RELEASE}")
    if not binary.exists():
        say(f"building release {RELEASE}, which needs a clone with its full history")
        source = Path(os.environ["SCRATCH"], RELEASE)
        run("git", "archive", f"--output={source}.tar", RELEASE, cwd=Path(__file__).parents[2])
        shutil.unpack_archive(f"{source}.tar", source)
        run("cargo", "build", "--release", "--locked", "--target-dir=target", cwd=source, limit_s=BUILD_LIMIT_S)
        # An interrupted copy must not pass for the binary.
        Path(shutil.copy(source / "target/release/dulse", f"{binary}.partial")).replace(binary)
        shutil.rmtree(source)
    return str(binary)
