"""The commands in a source tree's README."""

import re
from pathlib import Path

from process import ScriptError


def readme_block(tree: Path, containing: str) -> str:
    """The first `sh` block with this text."""
    for block in re.findall(r"```sh\n(.*?)```", (tree / "README.md").read_text(), re.DOTALL):
        if containing in block:
            return str(block)
    raise ScriptError(f"the README of {tree.name} has no commands with {containing!r}")
