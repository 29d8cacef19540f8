"""Has real S3 clients page through 1,100 keys under prefixes with %, +, &, <, a space and non-ASCII letters.

    scripts/check s3-listings [--client NAME]... [--prefix PREFIX]... [--minio]

Each client uses every listing that it has: ListObjects, ListObjectsV2, versions and multipart uploads, with and without
a delimiter. It must see exactly the keys, common prefixes, version ids and upload ids that were stored, each once.
listers.py and repositories.py name the clients. --minio uses a MinIO server instead, to tell whose fault a failure is.
MinIO does not list uploads by prefix, so those listings fail there.

Needs Node.js, Go, a JDK, Maven, micromamba, Debian 12's package lists, iproute2, and root or user namespaces. After the
installation, everything runs in a network namespace that has only loopback. MC, MINIO and DOCKER_REGISTRY name binaries
to use instead of the pinned ones.
"""

import argparse
import os
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from listers import LISTERS, ask, build
from repositories import REPOSITORIES
from stored_keys import PREFIXES, Entry, Query, StoredKeys

import installers
from dulse_process import Dulse
from entry import run_check
from isolation import isolate
from launcher import run
from programs import find_program, install_with_conda
from s3_endpoints import Endpoint, Minio
from s3_sample import call
from sdk_clients import client_environment

CONDA_VERSIONS = {"rclone": "1.73.3", "restic": "0.18.1", "s5cmd": "2.3.0"}
DUPLICITY = "duplicity==3.2.1"


class Comparison(NamedTuple):
    listing: str
    stored: Counter[Entry]
    seen: Counter[Entry]

    def __str__(self) -> str:
        if errors := [entry.name for entry in self.seen if entry.name.startswith("error: ")]:
            return f"{self.listing}: {errors[0][:1000]}"
        text = f"{self.listing}: saw {self.seen.total()} of {self.stored.total()} entries"
        for label, entries in (("missing", self.stored - self.seen), ("unexpected", self.seen - self.stored)):
            if entries:
                text += f"; {entries.total()} {label}, such as {' '.join(min(entries)).strip()!r}"
        return text


def install_tools(names: Sequence[str], cache: Path) -> list[Path]:
    """Returns the directories of their programs."""
    directories = [Path(sys.executable).parent]
    for name in names:
        if version := CONDA_VERSIONS.get(name):
            prefix = cache / f"{name}-{version}"
            if not (prefix / "bin" / name).exists():
                install_with_conda(prefix, f"{name}={version}")
            directories.append(prefix / "bin")
        elif install := {"mc": installers.mc, "registry": installers.registry}.get(name):
            directories.append(install().parent)
        elif name == "duplicity":
            # It would bring the libraries of all its other backends.
            run(sys.executable, "-m", "pip", "install", "--disable-pip-version-check", "--no-deps", DUPLICITY)
    return directories


def replace_environment(home: Path, directories: Sequence[Path]) -> None:
    """Every client inherits it."""
    env = client_environment(home) | {name: os.environ[name] for name in ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE")}
    os.environ.clear()
    os.environ.update(env, PATH=os.pathsep.join([*map(str, directories), env["PATH"]]))


def list_keys(command: list[str], queries: list[Query], server: Endpoint, keys: StoredKeys) -> Iterator[Comparison]:
    for query, seen in ask(command, server.url, queries):
        yield Comparison(str(query), keys.expected(query), seen)


def list_repository(name: str, server: Endpoint) -> Iterator[Comparison]:
    call(server.s3, "PUT", name)
    stored, listings = REPOSITORIES[name](server, name)
    for listing, seen in listings.items():
        yield Comparison(listing, Counter(map(Entry, stored)), Counter(map(Entry, seen)))


def judge(name: str, comparisons: Iterator[Comparison]) -> Counter[str]:
    outcomes: Counter[str] = Counter()
    try:
        for comparison in comparisons:
            if comparison.seen == comparison.stored:
                outcomes["exact"] += 1
            else:
                outcomes["failed"] += 1
                print(f"FAILED {name}, {comparison}")
    except Exception as error:
        outcomes["failed"] += 1
        print(f"FAILED {name} stopped early: {error}")
    print(f"{name}: {outcomes['exact']} of {outcomes.total()} listings are exact")
    return outcomes


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check s3-listings")
    parser.add_argument("--client", action="append", choices=[*LISTERS, *REPOSITORIES])
    parser.add_argument("--prefix", action="append", choices=PREFIXES, metavar="PREFIX")
    parser.add_argument("--minio", action="store_true")
    options = parser.parse_args()
    names = list(dict.fromkeys(options.client or [*LISTERS, *REPOSITORIES]))
    prefixes = list(dict.fromkeys(options.prefix or PREFIXES))
    scratch, cache = Path(os.environ["SCRATCH"]), Path(os.environ["CHECK_CACHE"])
    queries = {name: LISTERS[name].queries(prefixes) for name in names if name in LISTERS}
    commands = {name: build(name, cache) for name in queries}
    directories = install_tools(names, cache)
    minio = find_program("minio") if options.minio else None
    isolate(scratch)
    outcomes: Counter[str] = Counter()
    with Minio(scratch / "minio", minio) if minio else Dulse(scratch / "dulse") as server:
        server.wait_for_s3()
        replace_environment(scratch, directories)
        with_uploads = any("upload" in query.listing for each in queries.values() for query in each)
        keys = StoredKeys(server.s3, prefixes if queries else [], with_uploads)
        for name in names:
            if name in LISTERS:
                outcomes += judge(name, list_keys(commands[name], queries[name], server, keys))
            else:
                outcomes += judge(name, list_repository(name, server))
    print(f"{len(names)} clients, {outcomes.total()} listings: {', '.join(f'{n} {k}' for k, n in outcomes.items())}")
    return 1 if outcomes["failed"] else 0


if __name__ == "__main__":
    run_check(main)
