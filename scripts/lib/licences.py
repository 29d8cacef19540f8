"""Prints what the program is made of besides its own source, with the licences, which ask to go with it.

    python3 scripts/lib/licences.py TARGET
"""

import collections
import json
import pathlib
import subprocess
import sys

NAMES = ("LICENSE*", "LICENCE*", "COPYING*", "COPYRIGHT*", "NOTICE*", "license*")
# Not cargo's to list.
OTHERS = """\
The standard library of Rust (MIT OR Apache-2.0), copyright (c) The Rust Project Contributors
mimalloc (MIT), copyright (c) 2018-2025 Microsoft Corporation, Daan Leijen
libwebp (BSD-3-Clause), copyright (c) 2010 Google Inc.
"""
MUSL = "musl (MIT), copyright (c) 2005-2020 Rich Felker, et al."


def main():
    metadata = json.loads(output("metadata", "--filter-platform", sys.argv[1], "--format-version", "1"))
    # What is linked, without what only builds or tests.
    tree = output("tree", "--package", "dulse", "--edges", "normal", "--target", sys.argv[1], "--prefix", "none",
                  "--format", "{p}")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    crates_by_text = collections.defaultdict(list)
    print(OTHERS, end="")
    if sys.argv[1].endswith("-musl"):
        print(MUSL)
    for package in sorted(metadata["packages"], key=lambda package: package["name"]):
        name, version = package["name"], package["version"]
        if (name, f"v{version}") not in linked or package["source"] is None:
            continue
        print(f"{name} {version} ({package['license']})")
        directory = pathlib.Path(package["manifest_path"]).parent
        for path in sorted({path for pattern in NAMES for path in directory.glob(pattern) if path.is_file()}):
            crates_by_text[path.read_text(errors="replace").strip()].append(name)
    crates_by_text[pathlib.Path("shared/pages/uplot.LICENSE").read_text().strip()].append("uPlot")
    for text, crates in crates_by_text.items():
        print(f"\n{'=' * 80}\n{', '.join(dict.fromkeys(crates))}\n\n{text}")


def output(*arguments):
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


main()
