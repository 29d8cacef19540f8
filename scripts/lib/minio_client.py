"""MinIO's `mc`, with a configuration directory that has only the given aliases."""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from launcher import Process, run

COMMAND_LIMIT_S = 60


class Alias(NamedTuple):
    """Without keys, requests are anonymous."""

    address: str
    access_key: str = ""
    secret_key: str = ""


class Mc:
    def __init__(self, program: str, directory: Path, aliases: Mapping[str, Alias]) -> None:
        self.program, self.directory = program, directory
        directory.mkdir()
        entries = {
            name: {
                "url": f"http://{alias.address}",
                "accessKey": alias.access_key,
                "secretKey": alias.secret_key,
                "api": "S3v4",
                "path": "auto",
            }
            for name, alias in aliases.items()
        }
        # Without this file, mc creates one with aliases for public servers.
        (directory / "config.json").write_text(json.dumps({"version": "10", "aliases": entries}))

    def run(self, *arguments: str) -> str:
        """Returns the output. Raises if the command fails."""
        command, env = self.invocation(arguments)
        return run(*command, cwd=self.directory, env=env, limit_s=COMMAND_LIMIT_S)

    def running(self, output: Path, *arguments: str) -> Process:
        """For a command that does not end by itself."""
        return Process(output, *self.invocation(arguments))

    def invocation(self, arguments: Sequence[str]) -> tuple[list[str], dict[str, str]]:
        command = [self.program, f"--config-dir={self.directory}", "--no-color", *arguments]
        env = {"HOME": str(self.directory), "PATH": os.environ["PATH"], "MC_UPDATE": "off", "MINIO_UPDATE": "off"}
        return command, env
