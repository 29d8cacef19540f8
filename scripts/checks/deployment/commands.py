"""Runs programs, and waits for conditions, for the deployment checks."""

import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from process import ScriptError

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "scripts/deploy"
SCRATCH = Path(os.environ["SCRATCH"])
CACHE = Path(os.environ["CHECK_CACHE"])
# Enough for a cold build in the dist profile.
BUILD_LIMIT_S = 2 * 3600

Word = str | Path


def run(
    *command: Word,
    stdin: str = "",
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    limit_s: float = 900,
) -> str:
    """Returns the standard output. A failure raises ScriptError."""
    line = shlex.join(map(str, command))
    try:
        done = subprocess.run(command, input=stdin, env=env, cwd=cwd, timeout=limit_s, capture_output=True, text=True)
    except subprocess.TimeoutExpired:
        raise ScriptError(f"{line} did not end within {limit_s} s") from None
    if done.returncode:
        raise ScriptError(f"{line} exited with {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


def start(name: str, *command: Word) -> subprocess.Popen[bytes]:
    """Starts a daemon, which ends with the sandbox at the latest. Its log is kept in the cache."""
    with (CACHE / f"{name}.log").open("wb") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def curl(*arguments: Word) -> str:
    return run("curl", "-sS", "--fail-with-body", "--max-time", "60", *arguments)


def wait_until(what: str, condition: Callable[[], object], limit_s: float = 180) -> None:
    """A condition is met unless it returns False or raises ScriptError."""
    deadline, cause = time.monotonic() + limit_s, ""
    while time.monotonic() < deadline:
        try:
            if condition() is not False:
                return
        except ScriptError as error:
            cause = f": {error}"
        time.sleep(0.5)
    raise ScriptError(f"waited {limit_s} s until {what}{cause}")


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise ScriptError(f"{what}: expected {expected!r}, found {found!r}")


def expect_failure(what: str, action: Callable[[], object], message: str) -> None:
    try:
        action()
    except ScriptError as error:
        # The first line repeats the command.
        if message not in str(error).partition("\n")[2]:
            raise ScriptError(f"{what}: expected {message!r} in: {error}") from None
    else:
        raise ScriptError(f"{what}: expected a failure")


def passed(statement: str) -> None:
    print(f"ok: {statement}", flush=True)


def program(name: str) -> Path:
    if not (found := shutil.which(name)):
        raise ScriptError(f"{name} is not installed: see the check's --help")
    return Path(found)


def use_conda_packages(*packages: str) -> None:
    """Installs them in the cache, and puts their programs first in the path."""
    prefix = CACHE / "tools"
    installed, wanted = prefix / "packages.txt", "\n".join(packages)
    if not installed.exists() or installed.read_text() != wanted:
        shutil.rmtree(prefix, ignore_errors=True)
        run(program("micromamba"), "create", "-qy", "--override-channels", "-c", "conda-forge", "-p", prefix, *packages)
        installed.write_text(wanted)
    os.environ["PATH"] = f"{prefix}/bin:{os.environ['PATH']}"


def exit_on_failure(main: Callable[[], None]) -> None:
    try:
        main()
    except ScriptError as error:
        sys.exit(f"FAILED {error}\nLogs are in {CACHE}")
