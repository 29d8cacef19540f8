"""What a check's result depends on, so that a suite of many hours outlasts a new figure or a fix to one check."""

import hashlib
import os
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

# They are written from the checks' results.
REPORTS = ("docs/benchmarks.md", "docs/chaos.md", "docs/pictures/", "docs/platforms.md", "docs/sizing.md")
# The README repeats some of them, in the table under this heading.
HEADLINE_FIGURES = re.compile(rb"^## Figures\n\n(\|.*\n)+", re.MULTILINE)
# The programs of checks that other checks import.
IMPORTED = ("power_cuts",)


def unit_of(script: str) -> str:
    """The name that a check's files share: `a-b.sh`, `checks/a_b.py` and `checks/a_b/c.py` all give `a_b`."""
    parts = PurePosixPath(script).parts
    first = parts[1] if parts[0] in ("checks", "bench") else parts[0]
    return PurePosixPath(first).stem.replace("-", "_")


def digest_of_inputs(root: Path, binary: Path | None, program: str, programs: Iterable[str]) -> str:
    """Covers the binary, and every file but the reports and the scripts that only other `programs` use."""
    foreign = {unit_of(each) for each in programs} - {unit_of(program), *IMPORTED}

    def is_input(name: str) -> bool:
        is_foreign = name.startswith("scripts/") and unit_of(name.removeprefix("scripts/")) in foreign
        return not is_foreign and not name.startswith(REPORTS)

    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root)
    files = {name: root / name for name in os.fsdecode(listed).split("\0") if is_input(name)}
    digest = hashlib.sha256(binary.read_bytes() if binary else b"")
    for name, path in sorted(files.items()):
        if path.is_file():
            content = HEADLINE_FIGURES.sub(b"", path.read_bytes()) if name == "README.md" else path.read_bytes()
            digest.update(os.fsencode(name) + hashlib.sha256(content).digest())
    return digest.hexdigest()
