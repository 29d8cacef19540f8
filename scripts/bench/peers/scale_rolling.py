"""The stage of catalog-scale that restarts three servers in turn, as the guide does, while clients use the others."""

import collections
import contextlib
import http.client
import json
import random
import re
import secrets
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial

from alternation import spread
from results import MIB
from scale_objects import BODY_BYTES, FID_BODY, paths, require_body, require_fid
from scale_results import Table, target
from scale_rows import LoadedRows
from scale_stores import WAIT_LIMIT_S, CatalogDownloads, LoadedStore, evict_files

from background import Background
from dulse_process import Dulse
from process import ScriptError
from s3_endpoints import responds
from servers import request, say

CLIENTS_PER_SERVER, REPLICAS_PER_VOLUME = 4, 2
POLL_S = 0.1
# The data file of a volume, also under the name of an unfinished copy.
VOLUME_FILE = re.compile(r"(?:.*_)?(\d+)\.(?:dat|cpd)\b.*")


class Clients:
    """The requests to one server. None is repeated, and each one that fails is recorded."""

    def __init__(self, server: Dulse, rows: LoadedRows) -> None:
        self._server, self._rows = server, rows
        # A client holds its lock while it has a request in flight.
        self._locks = [threading.Lock() for _ in range(CLIENTS_PER_SERVER)]
        self._is_paused = False
        self.steps = [partial(self._step, lock) for lock in self._locks]
        self.latencies_s: list[float] = []
        self.failures: list[str] = []
        self.objects: list[tuple[str, bytes]] = []
        self.fids: list[str] = []

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Waits for the requests in flight, as a load balancer would before it takes the server out."""
        self._is_paused = True
        for lock in self._locks:
            with lock:
                pass
        yield
        self._is_paused = False

    def _step(self, lock: threading.Lock) -> None:
        with lock:
            if not self._is_paused:
                self._send_one()
                return
        time.sleep(POLL_S)

    def _send_one(self) -> None:
        send = random.choice([self._put, self._read_loaded, self._get_uploaded, self._submit, self._get_fid])
        began = time.monotonic()
        try:
            send()
        except (OSError, http.client.HTTPException, ScriptError) as error:
            self.failures.append(f"{time.strftime('%T')} {self._server.ip}: {error!r}")
        self.latencies_s.append(time.monotonic() - began)

    def _put(self) -> None:
        path, body = next(paths([secrets.token_hex(8)])), secrets.token_bytes(BODY_BYTES)
        status, _, answer = self._server.s3.call("PUT", path, body)
        if status != 200:
            raise ScriptError(f"PUT {path} returned {status}: {answer[:300]!r}")
        self.objects.append((path, body))

    def _read_loaded(self) -> None:
        random.choice([self._rows.read_upload, self._rows.read_copy])(self._server.s3)

    def _get_uploaded(self) -> None:
        if not self.objects:
            return self._put()
        require_body(self._server.s3, *random.choice(self.objects))

    def _submit(self) -> None:
        status, _, answer = request(self._server.master, "POST", "/submit", FID_BODY, {"Content-Type": "text/plain"})
        if status != 201:
            raise ScriptError(f"/submit returned {status}: {answer[:300]!r}")
        self.fids.append(json.loads(answer)["fid"])

    def _get_fid(self) -> None:
        if not self.fids:
            return self._submit()
        require_fid(self._server, random.choice(self.fids))


class Placement:
    """The servers that have had a file of each volume."""

    def __init__(self, servers: Sequence[Dulse]) -> None:
        self._servers = servers
        self._holders: dict[str, set[str]] = collections.defaultdict(set)
        self.observe()

    def observe(self) -> None:
        for server in self._servers:
            for path in server.directory.iterdir():
                if found := VOLUME_FILE.fullmatch(path.name):
                    self._holders[found[1]].add(server.ip)

    def extra_replicas(self) -> int:
        if not self._holders:
            raise ScriptError("found no volume files")
        return sum(len(holders) > REPLICAS_PER_VOLUME for holders in self._holders.values())


def measure_rolling_restart(store: LoadedStore, memory_limit_mib: int, seconds: float) -> Table:
    """The load runs for `seconds` before each restart, and after the last."""
    with store.running(f"--memory-limit={memory_limit_mib}MB") as servers:
        clients = {server: Clients(server, store.rows) for server in servers}
        placement, downloads, peaks, absences = Placement(servers), 0, [], []
        watches = {server: CatalogDownloads(server) for server in servers}
        steps = [step for each in clients.values() for step in each.steps]
        with Background(0, *steps), Background(POLL_S, placement.observe):
            began = time.monotonic()
            for server in servers:
                time.sleep(seconds)
                server.admin("cluster", "prepare-stop", server.ip, "--timeout=10m")
                with clients[server].paused():
                    peaks.append(server.memory_bytes())
                    downloads += watches[server].have_begun()
                    watches[server] = CatalogDownloads(server)
                    absences.append(_restart(server))
                store.wait_until_healthy()
            time.sleep(seconds)
        elapsed = time.monotonic() - began
        peaks += (server.memory_bytes() for server in servers)
        downloads += sum(watch.have_begun() for watch in watches.values())
        for each in clients.values():
            for path, body in random.sample(each.objects, min(len(each.objects), 300)):
                require_body(servers[0].s3, path, body)
            for fid in random.sample(each.fids, min(len(each.fids), 300)):
                require_fid(servers[0], fid)
    latencies = [latency for each in clients.values() for latency in each.latencies_s]
    failures = sorted(failure for each in clients.values() for failure in each.failures)
    copies, peak_mib = placement.extra_replicas(), max(peaks) / MIB
    rows = [
        ["Replicas copied to another server", str(copies), target(copies, 0)],
        ["Catalog downloads", str(downloads), target(downloads, 0)],
        ["Failed requests to running servers", str(len(failures)), target(len(failures), 0)],
        ["Peak RSS of a server (VmHWM), MiB", f"{peak_mib:,.0f}", target(peak_mib, memory_limit_mib)],
        ["Requests", f"{len(latencies):,} in {elapsed:.0f} s", ""],
        ["Longest request, s", f"{max(latencies):.2f}", ""],
        ["From SIGTERM until all ports of a server are ready, s", spread(absences, 1), ""],
    ]
    title = f"A rolling restart under load, with {store.rows.count:,} objects"
    return Table(title, ["Measure", "Result", "Target"], rows, failures)


def _restart(server: Dulse) -> float:
    """With none of its files cached. Returns the seconds for which it was away."""
    began = time.monotonic()
    if code := server.stop():
        raise ScriptError(f"{server.ip} stopped with {code}")
    evict_files(server)
    server.launch()
    for address in (server.volume, server.s3.address, server.master):
        server.wait_until(f"{address} is ready", partial(responds, f"http://{address}/readyz", None), WAIT_LIMIT_S)
    say(f"{server.ip} is ready after {time.monotonic() - began:.1f} s")
    return time.monotonic() - began
