"""Measures what marks cost: the same binary runs two clusters at once, at feature levels 4 and 5.

    scripts/check mark-cost [--only submit|idle] [--rounds 8] [--seconds 10] [--servers 1000] [--volumes 100]

    submit   CPU of a master and two volume servers for an upload of 1 KiB to /submit, with two replicas
    idle     CPU, Raft entries and memory of a master whose simulated servers report no change

Both clusters are founded by release 0.1.1, which is RELEASED_DULSE or is built once, and one is then finalized. Each
round of `submit` has new clusters. Needs wrk, iproute2, and root or user namespaces.
"""

import argparse
import json
import os
import re
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

from dulse_process import Dulse
from entry import positive, run_check
from isolation import isolate
from launcher import run, wait_until
from many_servers import ManyServers
from process import ScriptError
from release import released_binary
from servers import get_json, request, say

WITHOUT_MARKS, WITH_MARKS = LEVELS = (4, 5)
CONNECTIONS = 16
CLUSTER_PORT_OFFSET = 10_000
WARM_UP_S = 2
# Longer than the pause between two rounds that raise marks.
QUIET_S = 5


def start(process: Dulse) -> None:
    process.launch()
    process.wait_until("it is ready", process.has_announced)


def start_master(level: int, cleanup: ExitStack) -> Dulse:
    directory = Path(cleanup.enter_context(TemporaryDirectory(dir=os.environ["SCRATCH"])))
    master = cleanup.push(Dulse(directory / "master", role="master"))
    for binary in (released_binary(), os.environ["DULSE"]):
        master.stop()
        master.binary = binary
        start(master)
    if level == WITH_MARKS:
        wait_until("the upgrade is finalized", lambda: master.admin("cluster", "finalize-upgrade"))
    return master


def require_level(master: Dulse, level: int) -> None:
    if (found := get_json(master.master, "/cluster/health")["feature_level"]) != level:
        raise ScriptError(f"the cluster is at feature level {found}, not {level}")


def metric(master: Dulse, name: str) -> int:
    found = re.search(rf"^dulse_{name} (\d+)", request(master.master, "GET", "/metrics")[2].decode(), re.MULTILINE)
    if not found:
        raise ScriptError(f"the master has no metric {name}")
    return int(found[1])


def start_cluster(level: int, cleanup: ExitStack) -> list[Dulse]:
    master = start_master(level, cleanup)
    servers = [Dulse(master.directory.with_name(name), f"--master={master.master}", role="volume") for name in "ab"]
    for server in servers:
        start(cleanup.push(server))
    require_level(master, level)
    return [master, *servers]


def upload_cost_us(seconds: int, cluster: list[Dulse]) -> float:
    report, script = cluster[0].directory.with_name("report"), Path(__file__).with_name("submit.lua")
    url = f"http://{cluster[0].master}/submit?replication=001"
    before = sum(process.cpu_seconds() for process in cluster)
    load = ["-t1", f"-c{CONNECTIONS}", f"-d{seconds}s", "--timeout=10s"]
    run("wrk", *load, "-s", script, url, env=os.environ | {"REPORT": str(report)})
    counts = json.loads(report.read_text())
    if counts["errors"] or counts["bad_status"]:
        raise ScriptError(f"uploads failed: {counts}")
    return float((sum(process.cpu_seconds() for process in cluster) - before) / counts["requests"] * 1e6)


def measure_submit(options: argparse.Namespace) -> None:
    changes = []
    for number in range(options.rounds):
        levels = LEVELS[::-1] if number % 2 else LEVELS
        with ExitStack() as cleanup, ThreadPoolExecutor(len(levels)) as pool:
            clusters = [start_cluster(level, cleanup) for level in levels]
            list(pool.map(partial(upload_cost_us, WARM_UP_S), clusters))
            costs = dict(zip(levels, pool.map(partial(upload_cost_us, options.seconds), clusters), strict=True))
        changes.append(costs[WITH_MARKS] / costs[WITHOUT_MARKS] - 1)
        say(f"round {number + 1}: {costs[WITH_MARKS]:.1f} µs with marks, {costs[WITHOUT_MARKS]:.1f} without")
    print(f"/submit with marks: {statistics.median(changes):+.1%} CPU, from {min(changes):+.1%} to {max(changes):+.1%}")


def start_large_cluster(level: int, options: argparse.Namespace, cleanup: ExitStack) -> Dulse:
    master, many = start_master(level, cleanup), ManyServers(options.servers, options.volumes)
    cleanup.callback(many.close)
    cluster_address = f"{master.ip}:{master.master_port + CLUSTER_PORT_OFFSET}"
    many.join(master.binary, SimpleNamespace(address=master.master, cluster_address=cluster_address))

    def is_at_rest() -> bool:
        before = metric(master, "raft_last_index")
        time.sleep(QUIET_S)
        is_whole: bool = metric(master, "volumes_writable") == options.servers * options.volumes
        return is_whole and metric(master, "raft_last_index") == before

    wait_until("all volumes are writable, and their marks are stored", is_at_rest, 300)
    require_level(master, level)
    return master


def measure_idle(options: argparse.Namespace) -> None:
    with ExitStack() as cleanup:
        masters = [start_large_cluster(level, options, cleanup) for level in LEVELS]
        before = [(metric(master, "raft_last_index"), master.cpu_seconds()) for master in masters]
        time.sleep(seconds := options.rounds * options.seconds)
        for level, master, (index, cpu_seconds) in zip(LEVELS, masters, before, strict=True):
            print(
                f"idle at level {level}: {(master.cpu_seconds() - cpu_seconds) / seconds:.1%} of a core, "
                f"{metric(master, 'raft_last_index') - index} Raft entries in {seconds} s after the first {index}, "
                f"{master.resident_bytes() / 1e6:.0f} MB"
            )


def main() -> int:
    measures = {"submit": measure_submit, "idle": measure_idle}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=measures, action="append")
    for name, default in {"rounds": 8, "seconds": 10, "servers": 1000, "volumes": 100}.items():
        parser.add_argument(f"--{name}", type=positive(int), default=default)
    options = parser.parse_args()
    # Its build may need the network.
    released_binary()
    isolate(Path(os.environ["SCRATCH"]))
    for name in options.only or measures:
        measures[name](options)
    return 0


if __name__ == "__main__":
    run_check(main)
