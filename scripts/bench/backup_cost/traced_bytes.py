"""The bytes that a backup command reads and writes, by what they belong to, as strace sees its system calls."""

import os
import re
import tempfile
from collections import Counter
from collections.abc import Iterator
from enum import Enum
from pathlib import Path

from dulse_process import Dulse
from launcher import Word, environment, run
from process import ScriptError

READS = ("read", "readv", "pread64", "preadv", "preadv2", "recvfrom", "recvmsg")
WRITES = ("write", "writev", "pwrite64", "pwritev", "pwritev2", "sendto", "sendmsg")
# For each file descriptor of a call, whether it is written.
CALLS = {
    **dict.fromkeys(READS, (False,)),
    **dict.fromkeys(WRITES, (True,)),
    "copy_file_range": (False, True),
    "splice": (False, True),
    "sendfile": (True, False),
}
SUCCESSFUL_CALL = re.compile(r"(\w+)\((.*)\) += (\d+)$")
DESCRIPTOR = re.compile(r"\d+<((?:->|[^>])*)>")
CLUSTER_PORT_OFFSET = 10_000


class Traffic(Enum):
    NETWORK = "Network"
    FILES_READ = "Files read"
    FILES_WRITTEN = "Files written"
    INDEXES = "Volume indexes"
    VOLUMES = "Volume data"


CATALOG = (Traffic.NETWORK, Traffic.FILES_READ, Traffic.FILES_WRITTEN)


def trace(server: Dulse, *words: Word) -> Counter[Traffic]:
    """Runs an administrative command whose files are in SCRATCH."""
    scratch = os.path.realpath(os.environ["SCRATCH"])
    counted: Counter[Traffic] = Counter()
    with tempfile.TemporaryDirectory(dir=scratch) as traces:
        # With a file for each thread, no call is split over two lines.
        strace = ["strace", "-ff", "-qq", "-yy", "-s0", f"--trace={','.join(CALLS)}", f"--output={traces}/thread"]
        env = environment() | server.settings | {"TMPDIR": scratch}
        run(*strace, server.binary, *words, f"--master={server.master}", env=env)
        for path in Path(traces).iterdir():
            for target, is_written, length in _transfers(path):
                if target.startswith(("TCP", "socket")):
                    counted[_of_connection(target, server)] += length
                elif target.startswith(scratch):
                    counted[_of_file(target, is_written)] += length
    if unseen := [kind.value for kind in (*CATALOG, Traffic.VOLUMES) if not counted[kind]]:
        raise ScriptError(f"strace's output has no bytes for {unseen}")
    return counted


def _transfers(path: Path) -> Iterator[tuple[str, bool, int]]:
    for line in path.read_text().splitlines():
        if call := SUCCESSFUL_CALL.match(line):
            name, arguments, length = call.groups()
            for target, is_written in zip(DESCRIPTOR.findall(arguments), CALLS[name], strict=False):
                yield target, is_written, int(length)


def _of_connection(ends: str, server: Dulse) -> Traffic:
    ports = (server.volume_port, server.volume_port + CLUSTER_PORT_OFFSET)
    return Traffic.VOLUMES if any(ends.endswith(f":{port}]") for port in ports) else Traffic.NETWORK


def _of_file(path: str, is_written: bool) -> Traffic:
    name = os.path.basename(path)
    if ".idx" in name:
        return Traffic.INDEXES
    if ".dat" in name or ".vif" in name:
        return Traffic.VOLUMES
    return Traffic.FILES_WRITTEN if is_written else Traffic.FILES_READ
