"""Builds the programs that use an S3 SDK for JavaScript, Go or Java, and gives clients their environment."""

import os
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from s3_endpoints import ACCESS_KEY, SECRET_KEY

BUILD_COMMANDS = {
    "javascript": ["npm install --no-audit --no-fund --ignore-scripts --loglevel=error"],
    "go": ["go build -mod=mod -buildvcs=false -gcflags=github.com/aws/...=-l -o client ."],
    "java": ["mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib", "javac -cp lib/* Client.java"],
}


def build_client(language: str, sources: Sequence[Path], build: Path) -> list[str]:
    """Returns the program's command. It is built again only if its sources have changed."""
    if _contents(sources) != _contents(build.glob("built-from/*")):
        shutil.rmtree(build, ignore_errors=True)
        _copy(sources, build)
        for command in BUILD_COMMANDS[language]:
            subprocess.run(command.split(), cwd=build, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
        _copy(sources, build / "built-from")
    if language == "java":
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{build}:{build}/lib/*", "Client"]
    return ["node", str(build / "client.mjs")] if language == "javascript" else [str(build / "client")]


def client_environment(home: Path) -> dict[str, str]:
    """The root key, and none of the caller's AWS settings."""
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "LC_ALL": "C.UTF-8",
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        "AWS_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "MC_UPDATE": "off",
        "MINIO_UPDATE": "off",
    }


def _contents(files: Iterable[Path]) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in files}


def _copy(files: Iterable[Path], directory: Path) -> None:
    directory.mkdir()
    for file in files:
        shutil.copy(file, directory)
