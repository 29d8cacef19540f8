"""What the table says about a check, and how one check is run."""

import ast
import glob
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[1]
ROOT = SCRIPTS.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")


@dataclass(frozen=True)
class Small:
    """The arguments of a run that takes seconds and judges neither speed nor memory. They may name $DULSE."""

    arguments: str = ""


@dataclass(frozen=True)
class NoSmall:
    reason: str


@dataclass(frozen=True)
class Check:
    """A program under scripts/. Its opening comment is its description."""

    program: str
    small: Small | NoSmall
    # Separated by spaces: root, namespaces, programs, and patterns of files. `a|b` accepts either.
    needs: str = ""
    # What the full form needs besides.
    full_needs: str = ""
    # The Python packages that it needs, by default those of a requirements.txt beside it.
    requirements: str | None = None
    needs_dulse: bool = True
    # Patterns of the files that it reads besides its scripts. A change to one revokes a pass.
    reads: str = ""

    def description(self) -> str:
        source = (SCRIPTS / self.program).read_text(encoding="utf-8")
        if self.program.endswith(".py"):
            return ast.get_docstring(ast.parse(source)) or ""
        comment = itertools.takewhile(lambda line: line.startswith("#"), source.splitlines()[1:])
        return "\n".join(line[2:] for line in comment)


def lacking(needs: str) -> str | None:
    """What this machine lacks, as a reason to skip a check."""
    missing = [need for need in dict.fromkeys(needs.split()) if not any(map(_is_met, need.split("|")))]
    return f"needs {', '.join(missing).replace('|', ' or ')}" if missing else None


def _is_met(need: str) -> bool:
    if need == "root":
        return os.geteuid() == 0
    if need == "namespaces":
        probe = ["unshare", "--net", "--mount", *(["--map-root-user"] if os.geteuid() else []), "true"]
        return _is_met("unshare") and subprocess.run(probe, capture_output=True).returncode == 0
    if "/" in need:
        return bool(glob.glob(need, root_dir=ROOT))
    return shutil.which(need) is not None


def find_dulse() -> Path:
    if not (named := os.environ.get("DULSE")):
        subprocess.run(["cargo", "build", "--release", "--locked", "--quiet"], cwd=ROOT, check=True)
        return TARGET / "release" / "dulse"
    if not (found := shutil.which(os.path.abspath(named))):
        sys.exit(f"DULSE={named} is not an executable file")
    return Path(found)


def _interpreter(check: Check, cache: Path) -> str:
    if check.program.endswith(".sh"):
        return "bash"
    wanted = SCRIPTS / (check.requirements or Path(check.program).with_name("requirements.txt"))
    if not check.requirements and not wanted.exists():
        return sys.executable
    venv = cache / "python"
    installed = venv / "requirements.txt"
    if not installed.exists() or installed.read_bytes() != wanted.read_bytes():
        subprocess.run([sys.executable, "-m", "venv", "--clear", venv], check=True)
        subprocess.run([venv / "bin/pip", "install", "-q", "--disable-pip-version-check", "-r", wanted], check=True)
        shutil.copy(wanted, installed)
    return str(venv / "bin/python")


def run_one(name: str, check: Check, arguments: list[str]) -> int:
    """Runs a check with SCRATCH, a directory that is removed afterwards, and CHECK_CACHE, one that is kept."""
    cache = TARGET / "checks" / name
    cache.mkdir(parents=True, exist_ok=True)
    env = os.environ | {
        "AWS_EC2_METADATA_DISABLED": "true",
        "CHECK_CACHE": str(cache),
        "PYTHONDONTWRITEBYTECODE": "1",
        "PYTHONPATH": str(SCRIPTS / "lib"),
        "PYTHONUNBUFFERED": "1",
    }
    # Printing saved results needs no build.
    if check.needs_dulse and not any(argument.startswith("--from-json") for argument in arguments):
        env["DULSE"] = str(find_dulse())
    command = [_interpreter(check, cache), str(SCRIPTS / check.program), *arguments]
    with tempfile.TemporaryDirectory(prefix="dulse-check.") as scratch:
        # The check stops its servers before SCRATCH goes. Ctrl-C reaches it from the terminal. Unlike SIG_IGN, with
        # which a background job starts, a handler is not inherited.
        signal.signal(signal.SIGINT, lambda *_: None)
        # A server with several disks records their mount points in the state directory.
        child = subprocess.Popen(command, env=env | {"SCRATCH": scratch, "XDG_STATE_HOME": f"{scratch}/state"})
        signal.signal(signal.SIGTERM, lambda *_: child.send_signal(signal.SIGINT))
        return child.wait()
