"""The clients that can list any keys: which listings each has, and how it is asked.

A client is a program with the arguments ENDPOINT and BUCKET. Each line of its input is a query: a listing, a prefix and
a delimiter, separated by tabs. It prints a line for each entry, with any version or upload id after a tab, and then
END. For the libraries and tools, that program is this file, with the client's name as its first argument.
"""

import contextlib
import os
import signal
import sys
import tempfile
import threading
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE, Popen
from typing import IO

import list_with_libraries as libraries
import list_with_tools as tools
from stored_keys import BUCKET, Entry, Query

from sdk_clients import build_client

HERE = Path(__file__).resolve().parent
ALL = "v1 v2 versions uploads"
# A wrong marker can send a client in circles, while its memory grows with every page.
LISTING_LIMIT_S = 20


@dataclass(frozen=True)
class Sdk:
    """The program in the directory of the client's name. `manifest` is a file in sdks/ that pins the version."""

    language: str
    manifest: str | None = None


@dataclass(frozen=True)
class Lister:
    program: Sdk | Callable[[str, str, Query], Iterator[Entry]]
    without_delimiter: str
    with_delimiter: str
    only_whole_bucket: str = ""

    def queries(self, prefixes: Sequence[str]) -> list[Query]:
        forms = [(listing, "") for listing in self.without_delimiter.split()]
        forms += [(listing, "/") for listing in self.with_delimiter.split()]
        queries = [Query(listing, prefix, delimiter) for listing, delimiter in forms for prefix in prefixes]
        return queries + [Query(listing, "", "") for listing in self.only_whole_bucket.split()]


LISTERS = {
    "java-1": Lister(Sdk("java"), ALL, ALL),
    "java-2": Lister(Sdk("java", "pom.xml"), ALL, ALL),
    "javascript": Lister(Sdk("javascript", "package.json"), ALL, ALL),
    "go": Lister(Sdk("go", "go.mod"), ALL, ALL),
    "minio-go": Lister(Sdk("go"), ALL, ALL),
    "boto3": Lister(libraries.use_boto3, ALL, ALL),
    "minio-py": Lister(libraries.use_minio_py, "v1 v2 versions", "v1 v2 versions"),
    "duckdb": Lister(libraries.use_duckdb, "v2", ""),
    "pyarrow": Lister(libraries.use_pyarrow, "v2", "v2"),
    "s3fs": Lister(libraries.use_s3fs, "v2 current-versions", "v2 current-versions"),
    "obstore": Lister(libraries.use_obstore, "v2", "v2"),
    "mountpoint": Lister(libraries.use_mountpoint, "v2", "v2"),
    "cloudpathlib": Lister(libraries.use_cloudpathlib, "v2", "v2"),
    "smart-open": Lister(libraries.use_smart_open, "v2", ""),
    "django": Lister(libraries.use_django, "", "v1"),
    "duplicity": Lister(libraries.use_duplicity, "v1", ""),
    "awscli": Lister(tools.use_awscli, f"ls {ALL}", f"ls {ALL}"),
    # mc shows a key with several uploads once, on MinIO too.
    "mc": Lister(tools.use_mc, "v2 versions upload-keys", "v2 versions upload-keys"),
    "rclone": Lister(tools.use_rclone, "v1 v2 version-keys uploads", "v1 v2 version-keys"),
    "s5cmd": Lister(tools.use_s5cmd, "v1 v2 versions", "v1 v2 versions"),
    "s3cmd": Lister(tools.use_s3cmd, "v1", "v1", only_whole_bucket="uploads"),
}


def build(name: str) -> list[str]:
    """Returns the client's command."""
    sdk = LISTERS[name].program
    if not isinstance(sdk, Sdk):
        return [sys.executable, __file__, name]
    manifest = [HERE / "sdks" / sdk.language / sdk.manifest] if sdk.manifest else []
    return build_client(
        sdk.language,
        [*(HERE / "listings" / name).iterdir(), *manifest],
        Path(os.environ["CHECK_CACHE"], f"listing-{name}"),
    )


def ask(command: Sequence[str], endpoint: str, queries: Sequence[Query]) -> Iterator[tuple[Query, Counter[Entry]]]:
    """A client that crashes or exceeds the limit is started again for the next query."""
    pending = deque(queries)
    while pending:
        with (
            tempfile.TemporaryFile("w+") as log,
            Popen(
                [*command, endpoint, BUCKET], stdin=PIPE, stdout=PIPE, stderr=log, text=True, process_group=0
            ) as client,
        ):
            try:
                while pending and client.returncode is None:
                    query = pending.popleft()
                    yield query, _exchange(client, query, log)
            finally:
                _kill(client)


def _exchange(client: Popen[str], query: Query, log: IO[str]) -> Counter[Entry]:
    assert client.stdin and client.stdout
    print(*query, sep="\t", file=client.stdin, flush=True)
    seen: Counter[Entry] = Counter()
    deadline = threading.Timer(LISTING_LIMIT_S, _kill, [client])
    deadline.start()
    try:
        for line in client.stdout:
            if line == "END\n":
                return seen
            seen[Entry(*line.rstrip("\n").split("\t", 1))] += 1
    finally:
        deadline.cancel()
    log.seek(0)
    cause = f"no end within {LISTING_LIMIT_S} s" if client.wait() == -signal.SIGKILL else log.read()[-350:]
    return Counter([Entry(f"error: {cause}")])


def _kill(client: Popen[str]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(client.pid, signal.SIGKILL)


def answer_queries(name: str, endpoint: str, bucket: str) -> None:
    use = LISTERS[name].program
    assert not isinstance(use, Sdk)
    for line in sys.stdin:
        try:
            for entry in use(endpoint, bucket, Query(*line.rstrip("\n").split("\t"))):
                print(*entry, sep="\t")
        except Exception as error:
            print(f"error: {error!r}")
        print("END", flush=True)


if __name__ == "__main__":
    answer_queries(*sys.argv[1:])
