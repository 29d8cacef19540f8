"""Installs the applications that are not Python packages into CHECK_CACHE. Each function returns a binary's path."""

import os
import subprocess
import tempfile
from pathlib import Path

from launcher import attempt
from process import ScriptError
from programs import executable, find_program, install_with_conda
from servers import say

OPENTOFU_VERSION, AWS_PROVIDER_VERSION = "1.11.5", "6.46.0"


def mc() -> Path:
    return Path(find_program("mc"))


def opentofu() -> Path:
    """The directory `plugins` beside its `bin` is a file-system mirror with the AWS provider."""
    prefix = Path(os.environ["CHECK_CACHE"], f"opentofu-{OPENTOFU_VERSION}-aws-{AWS_PROVIDER_VERSION}")
    program = prefix / "bin/tofu"
    if not program.exists() or not (prefix / "plugins").exists():
        say(f"installing OpenTofu in {prefix}")
        install_with_conda(prefix, f"opentofu={OPENTOFU_VERSION}", f"terraform-provider-aws={AWS_PROVIDER_VERSION}")
    return program


def pgbackrest() -> Path:
    return _debian_program("pgbackrest", "2.45-1", "PGBACKREST")


def registry() -> Path:
    return _debian_program("docker-registry", "2.8.2+ds1-1", "DOCKER_REGISTRY")


def _debian_program(package: str, version: str, variable: str) -> Path:
    """Unpacks the package without installing it, which would create users and start services."""
    if named := os.environ.get(variable):
        return Path(executable(named))
    prefix = Path(os.environ["CHECK_CACHE"], f"{package}-{version}")
    program = prefix / "usr/bin" / package
    if not program.exists():
        say(f"installing {package} in {prefix}")
        with tempfile.TemporaryDirectory() as downloads:
            done = attempt("apt-get", "download", "-qq", f"{package}={version}", cwd=downloads)
            if done.returncode:
                advice = f"run apt-get update on Debian 12, or set {variable} to a binary"
                raise ScriptError(f"cannot download {package} {version}: {done.stderr.strip()}; {advice}")
            subprocess.run(["dpkg-deb", "--extract", *Path(downloads).glob("*.deb"), prefix], check=True)
    return program
