"""The commands in a source tree's README, and in the guide."""

import re
from pathlib import Path

from process import ScriptError

GUIDE = Path(__file__).resolve().parents[2] / "docs/guide"


def readme_block(tree: Path, containing: str) -> str:
    """The first `sh` block with this text."""
    for block in re.findall(r"```sh\n(.*?)```", (tree / "README.md").read_text(), re.DOTALL):
        if containing in block:
            return str(block)
    raise ScriptError(f"the README of {tree.name} has no commands with {containing!r}")


def guide_command(page: str, heading: str, beginning: str) -> str:
    """The first command in the text of a section that begins with these words."""
    section = (GUIDE / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    for command in re.findall(r"`([^`]+)`", section):
        if command.startswith(beginning):
            return str(command)
    raise ScriptError(f"{heading!r} in {page} has no command that begins with {beginning!r}")
