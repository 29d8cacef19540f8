"""What a check's result depends on, so that a pass outlasts a commit, a comment, and a change to another check."""

import ast
import hashlib
import os
import re
import subprocess
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch
from pathlib import Path

from .check import Check

# No part of the binary.
UNCOMPILED = ("*.md", "docs/*", "scripts/*", ".ci/*", ".github/*")
RUST_TESTS = ("tests/*", "*/tests/*", "*_tests/*", "*tests.rs", "*/benches/*", "*/examples/*")
# A program directly in one of these does not own the files beside it.
SHARED_DIRECTORIES = ("scripts", "checks", "bench", "lib")
SHARED_INPUTS = ("scripts/runner/check.py", "scripts/bench/*.lua")
# `///` is not among them, because it can be the text of --help.
RUST_COMMENT = re.compile(rb"^[ \t]*//(?!/).*\n", re.MULTILINE)
SHELL_COMMENT = re.compile(rb"^[ \t]*#(?!!).*\n", re.MULTILINE)


def digest_of_product(root: Path, binary: Path | None) -> str:
    """Of the binary that the user has named, or else of the sources, since a build changes with every commit."""
    if binary:
        return hashlib.sha256(binary.read_bytes()).hexdigest()
    return _digest(root, (root / name for name in _listed(root) if not _matches(name, UNCOMPILED + RUST_TESTS)))


def digest_of_check(root: Path, check: Check) -> str:
    """Of its scripts, of what it reads, and of all Rust if it runs cargo."""
    patterns, builds = [*SHARED_INPUTS, *check.reads.split()], "cargo" in check.needs.split()
    names = (name for name in _listed(root) if _matches(name, patterns) or (builds and not _matches(name, UNCOMPILED)))
    files = {root / name for name in names}
    scripts: set[Path] = set()
    waiting = [root / "scripts" / name for name in (check.program, check.requirements) if name]
    while waiting:
        if (script := waiting.pop()) not in scripts and script.is_file():
            scripts.add(script)
            waiting += _used_by(root, script)
    return _digest(root, files | scripts)


def _used_by(root: Path, script: Path) -> Iterator[Path]:
    """Some of them do not exist."""
    if script.suffix == ".sh":
        yield from (root / name for name in re.findall(r"scripts/[\w./-]+", _meaning(script).decode()))
    if script.suffix == ".py":
        for module in re.findall(r"^\s*(?:from|import) (\w+)", script.read_text(encoding="utf-8"), re.MULTILINE):
            yield from (directory / f"{module}.py" for directory in (script.parent, root / "scripts/lib"))
            yield script.parent / module / "__init__.py"
        is_shared = script.parent.name in SHARED_DIRECTORIES
        yield from (
            path for path in script.parent.glob(f"{script.stem}.*" if is_shared else "**/*") if path.suffix != ".pyc"
        )


def _meaning(path: Path) -> bytes:
    """The content without comments."""
    content = path.read_bytes()
    if path.suffix == ".py":
        try:
            return ast.dump(ast.parse(content)).encode()
        except SyntaxError:
            return content
    comment = {".rs": RUST_COMMENT, ".sh": SHELL_COMMENT}.get(path.suffix)
    return comment.sub(b"", content) if comment else content


def _digest(root: Path, files: Iterable[Path]) -> str:
    digest = hashlib.sha256()
    for path in sorted(filter(Path.is_file, files)):
        digest.update(bytes(path.relative_to(root)) + hashlib.sha256(_meaning(path)).digest())
    return digest.hexdigest()


def _listed(root: Path) -> list[str]:
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root)
    return os.fsdecode(listed).split("\0")


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)
