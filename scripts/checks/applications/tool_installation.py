"""Installs the command-line tools that several jobs use."""

import os
import sys
from collections.abc import Iterable
from pathlib import Path

import installers
from launcher import run
from programs import install_with_conda

CONDA_VERSIONS = {"rclone": "1.73.3", "restic": "0.18.1", "s5cmd": "2.3.0"}
DUPLICITY = "duplicity==3.2.1"


def install_tools(names: Iterable[str]) -> None:
    """Puts them on PATH, which jobs inherit. Other names are those of Python packages, or of no tool."""
    directories = [Path(sys.executable).parent]
    for name in names:
        if version := CONDA_VERSIONS.get(name):
            prefix = Path(os.environ["CHECK_CACHE"], f"{name}-{version}")
            if not (prefix / "bin" / name).exists():
                install_with_conda(prefix, f"{name}={version}")
            directories.append(prefix / "bin")
        elif install := {"mc": installers.mc, "registry": installers.registry}.get(name):
            directories.append(install().parent)
        elif name == "duplicity":
            # It would bring the libraries of all its other backends.
            run(sys.executable, "-m", "pip", "install", "--disable-pip-version-check", "--no-deps", DUPLICITY)
    os.environ["PATH"] = os.pathsep.join([*map(str, directories), os.environ["PATH"]])
