"""Stores of one server or of three with loaded rows. Each is filled once, and later stages and runs continue on it."""

import contextlib
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from page_cache import evict, flush
from scale_rows import LoadedRows

from dulse_process import Dulse, new_secret
from launcher import run, wait_until
from process import ScriptError
from programs import read_version
from servers import get_json, request, say

# For a start that verifies the whole catalog, and for its transfer.
WAIT_LIMIT_S = 1800
# A smaller catalog may have no file.
MIN_ROWS = 50_000


def catalog_path(server: Dulse) -> Path:
    return server.directory / "master" / "catalog.redb"


def catalog_bytes(server: Dulse) -> int:
    """Without the holes of the file."""
    return catalog_path(server).stat().st_blocks * 512


def metric(server: Dulse, name: str) -> float:
    found = re.search(rf"^{name} (\S+)", request(server.master, "GET", "/metrics")[2].decode(), re.MULTILINE)
    if not found:
        raise ScriptError(f"{server.master} has no metric {name}")
    return float(found[1])


def evict_files(server: Dulse) -> None:
    flush(server.directory)
    evict(server.directory)


class CatalogDownloads:
    """Watches a master from before it is started."""

    def __init__(self, server: Dulse) -> None:
        self._server = server
        self._inode = catalog_path(server).stat().st_ino

    def have_begun(self) -> bool:
        is_replaced = catalog_path(self._server).stat().st_ino != self._inode
        return is_replaced or "receiving the catalog" in self._server.output()


class LoadedStore:
    """Its servers keep their addresses across runs. A store without loaded rows can run beside one that has some."""

    def __init__(self, directory: Path, rows: LoadedRows, servers: int) -> None:
        self.directory, self.rows = directory, rows
        network = "127.0.2" if rows.count else "127.0.1"
        self.servers = [Dulse(directory / str(number), ip=f"{network}.{number}") for number in range(1, servers + 1)]
        self.secret = directory / "cluster-secret"
        if servers > 1:
            for server in self.servers:
                server.flags.append(f"--peers={','.join(each.master for each in self.servers)}")
                server.settings["DULSE_CLUSTER_SECRET_FILE"] = str(self.secret)

    @contextlib.contextmanager
    def running(self, *flags: str) -> Iterator[Sequence[Dulse]]:
        with contextlib.ExitStack() as stack:
            for server in self.servers:
                server.flags += flags
                server.launch()
                stack.callback(server.stop)
            try:
                self.wait_until_healthy()
                yield self.servers
                for server in self.servers:
                    server.require_running()
            except ScriptError, OSError:
                for server in self.servers:
                    say(f"== {server.ip}\n{server.log_tail(20)}")
                raise

    def wait_until_healthy(self) -> None:
        for server in self.servers:
            server.wait_until("it is ready", server.is_ready, WAIT_LIMIT_S)
        self.servers[0].wait_until("the cluster is healthy", self._is_healthy, WAIT_LIMIT_S)

    def _is_healthy(self) -> bool:
        health = get_json(self.leader().master, "/cluster/health")
        has_all_masters = health["tolerance"]["masters"] == len(self.servers) // 2
        return bool(health["verdict"] == "healthy" and has_all_masters)

    def leader(self) -> Dulse:
        def find() -> Dulse | None:
            return next((each for each in self.servers if get_json(each.master, "/cluster/status")["IsLeader"]), None)

        return wait_until("a master leads", find)

    def follower(self) -> Dulse:
        leader = self.leader()
        return next(server for server in reversed(self.servers) if server is not leader)


class LoadedStores:
    """A cluster grows from a copy of the single server with as many rows."""

    def __init__(self, directory: Path, uploads: int) -> None:
        self._directory, self._uploads = directory, uploads

    def single(self, rows: int) -> LoadedStore:
        store = LoadedStore(self._directory / f"single-{rows}-{self._uploads}", LoadedRows(rows, self._uploads), 1)
        if not _is_complete(store):
            _clear(store)
            with store.running() as (server,):
                store.rows.load(server)
                if rows:
                    server.wait_until("the catalog has a file", catalog_path(server).exists)
                store.rows.verify(server.s3)
            _record_program(store)
        return _upgraded(store)

    def cluster(self, rows: int) -> LoadedStore:
        store = LoadedStore(self._directory / f"cluster-{rows}-{self._uploads}", LoadedRows(rows, self._uploads), 3)
        if not _is_complete(store):
            original, began = self.single(rows).servers[0].directory, time.monotonic()
            _clear(store)
            run("cp", "-aT", "--reflink=auto", original, store.servers[0].directory, limit_s=WAIT_LIMIT_S)
            new_secret(store.secret)
            with store.running() as servers:
                store.rows.verify(servers[-1].s3)
            _record_program(store)
            say(f"grew the store with {store.rows.count:,} rows to three servers in {time.monotonic() - began:.0f} s")
        return _upgraded(store)


def _program_record(store: LoadedStore) -> Path:
    """Names the binary that last ran the store. It is written once the store is complete."""
    return store.directory / "program"


def _is_complete(store: LoadedStore) -> bool:
    return _program_record(store).exists()


def _clear(store: LoadedStore) -> None:
    shutil.rmtree(store.directory, ignore_errors=True)
    store.directory.mkdir(parents=True)


def _record_program(store: LoadedStore) -> None:
    _program_record(store).write_text(read_version("dulse", store.servers[0].binary))


def _upgraded(store: LoadedStore) -> LoadedStore:
    """Lets another binary do the work of its first start, which no stage should measure."""
    if _program_record(store).read_text() != read_version("dulse", store.servers[0].binary):
        began = time.monotonic()
        with store.running() as servers:
            servers[0].admin("cluster", "finalize-upgrade")
            store.rows.verify(servers[0].s3)
        _record_program(store)
        say(f"{store.directory.name}: the first start with this binary took {time.monotonic() - began:.0f} s")
    return store
