"""Builds a Cargo benchmark of this tree, or of the one that BENCH_SOURCE names."""

import json
import os
from pathlib import Path

from launcher import run

BUILD_LIMIT_S = 3600


def build_bench(name: str) -> str:
    """Returns the program of one of the volume library's benchmarks."""
    source = os.environ.get("BENCH_SOURCE")
    env = os.environ | ({"CARGO_TARGET_DIR": "target"} if source else {})
    command = ["cargo", "bench", "--locked", "--no-run", "--package=dulse-volume", f"--bench={name}"]
    directory = source or Path(__file__).parents[2]
    output = run(*command, "--message-format=json-render-diagnostics", cwd=directory, env=env, limit_s=BUILD_LIMIT_S)
    built = [message for message in map(json.loads, output.splitlines()) if message.get("executable")]
    return next(str(message["executable"]) for message in built if message["target"]["name"] == name)
