"""Upgrades three servers and a volume server in turn under load, and watches their disks for volumes that move.

    scripts/check rolling-upgrade [--before OLD_BINARY] [--scenario NAME] [--watch 15] [--requests 60]

It follows docs/upgrades.md, while clients upload, read and delete through /submit and S3. If finalizing raises the
feature level, each server then restarts once more, under the new level's rules. Machines are loopback addresses. The
old binary is by default RELEASED_DULSE, or a build of the last release that is made once. The scenarios are:

    spread            The default. Every server has its own machine. The cluster must be healthy after each step.
    shared-machine    The old binary has put both replicas of some volumes on the first machine, as when a server with a
                      second volume server grows into a cluster. The final verdict and findings are only printed.
                      It needs a release before 0.1.1, since later ones move such replicas apart.

Exit 1 if an acknowledged file is lost or changed, or if a volume's files appear on or vanish from a server, until
--watch seconds after the last step.
"""

import argparse
import os
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

from background import Background
from dulse_process import Dulse
from entry import run_check
from file_ledger import Api, BackgroundLoad, FidApi, Ledger, S3Api, Violation
from launcher import wait_until
from process import ScriptError
from release import released_binary
from s3_deployment import Deployment
from servers import get_json, say

# The one beside the first server needs a port of its own.
VOLUME_PORT = 8081
# By default, moves wait for 15 minutes after a server has stopped, which would hide them from this check.
SERVER_FLAGS = ["--shard-repair-delay=1s"]
FILES_PER_API, FILE_BYTES = 15, 20_000
LOAD_PAUSE_S, SCAN_PAUSE_S = 0.02, 0.1
SUPERBLOCK_BYTES, RECORD_HEADER_BYTES = 8, 16


class Disks(Background):
    """Scans the data directories while the context is open. It never asks a master where a volume is."""

    def __init__(self, hosts: Sequence[Dulse]) -> None:
        super().__init__(SCAN_PAUSE_S, self._scan)
        self.hosts = hosts
        self.known: dict[str, set[Dulse]] = {}
        self.changes: dict[str, str] = {}
        self.step = "before the upgrade"

    def __enter__(self) -> Self:
        self.known = self.holders()
        return super().__enter__()

    def holders(self) -> dict[str, set[Dulse]]:
        """By the name of a volume's data file."""
        found = defaultdict(set)
        for host in self.hosts:
            for path in host.directory.glob("*.dat"):
                found[path.name].add(host)
        return dict(found)

    def on_one_machine(self) -> list[str]:
        """The volumes with several replicas, all at one address."""
        holders = self.holders().items()
        return sorted(name for name, hosts in holders if len(hosts) > 1 and len({host.ip for host in hosts}) == 1)

    def verify(self) -> None:
        self.check()
        if self.changes:
            raise Violation(f"{len(self.changes)} volumes moved: {'; '.join(self.changes.copy().values())}")

    def _scan(self) -> None:
        # A new volume's replicas appear one after the other, but all before its first record.
        new = {name: hosts for name, hosts in self.holders().items() if name not in self.known}
        written = [name for name, hosts in new.items() if any(has_record(host, name) for host in hosts)]
        found = self.holders()
        self.known |= {name: found.get(name, set()) for name in written}
        for name, before in self.known.items():
            if (now := found.get(name, set())) != before:
                self.changes.setdefault(name, f"{name} from {names(before)} to {names(now)} {self.step}")


def has_record(host: Dulse, name: str) -> bool:
    with suppress(FileNotFoundError), Path(host.directory, name).open("rb") as file:
        file.seek(SUPERBLOCK_BYTES)
        return any(file.read(RECORD_HEADER_BYTES))
    return False


def names(hosts: set[Dulse]) -> list[str]:
    return sorted(host.name for host in hosts)


class Upgrade:
    """One cluster, from its first start with the old binary to the verdict of the new one."""

    def __init__(self, cluster: Deployment, shares_machine: bool, requests_per_step: int) -> None:
        self.cluster, self.shares_machine, self.requests_per_step = cluster, shares_machine, requests_per_step
        self.ledger = Ledger()
        for server in cluster.servers:
            server.flags += SERVER_FLAGS
        self.volume_server = cluster.add("volume", "v1")
        self.volume_server.volume_port = VOLUME_PORT
        self.disks = Disks(cluster.hosts)
        self.fid_api = FidApi(lambda: [server.master for server in self._running()])
        self.s3_api = S3Api(lambda: [server.s3 for server in self._running()], "load")

    def run(self, new: str, watch_s: float) -> None:
        self._start()
        old_level = self._health()["feature_level"]
        self.cluster.admin("cluster", "backup", str(self.cluster.directory / "backup"))
        fid_load = BackgroundLoad(self.ledger, [self.fid_api] * 2, LOAD_PAUSE_S)
        s3_load = BackgroundLoad(self.ledger, [self.s3_api] * 2, LOAD_PAUSE_S)
        with self.disks:
            with fid_load, s3_load:
                for host in self.cluster.hosts:
                    self._begin(f"with the upgrade of {host.name}", fid_load, s3_load)
                    self._restart(host, new)
                self._begin("after finalize-upgrade", fid_load, s3_load)
                self.cluster.binary = new
                say(self.cluster.finalize_upgrade())
                if self._health()["feature_level"] > old_level:
                    for host in self.cluster.hosts:
                        self._begin(f"with the restart of {host.name} at the new level", fid_load, s3_load)
                        self._restart(host, new)
                time.sleep(watch_s)
                self._begin("after the load", fid_load, s3_load)
            files = self.ledger.read_all()
            self._settle()
            self.disks.verify()
        for label, load in (("fid", fid_load), ("S3", s3_load)):
            print(f"{label}: {load.summary()}", *load.failed[:3], sep="\n  ")
        print(f"none of {files} files is lost, and none of {len(self.disks.known)} volumes moved")
        self._print_health()

    def _running(self) -> list[Dulse]:
        return [server for server in self.cluster.servers if server.process]

    def _start(self) -> None:
        if self.shares_machine:
            self._grow_on_the_first_machine()
        else:
            self.volume_server.launch()
        self.cluster.start()
        self._wait_until_healthy()
        self.s3_api.create_bucket()
        self._store_files(self.fid_api, self.s3_api)
        shared = self.disks.on_one_machine()
        if self.shares_machine and not shared:
            raise ScriptError("the old binary has left no volume on one machine, so this scenario does not apply to it")
        print(f"before: {len(self.disks.holders())} volumes, of which {len(shared)} are on one machine")

    def _grow_on_the_first_machine(self) -> None:
        """The first machine restarts for a cluster, and raises its volumes before the others have started."""
        first, second = self.cluster.servers[0], self.volume_server
        second.ip = first.ip
        for_cluster = first.flags
        first.flags = [word for word in for_cluster if not word.startswith("--peers=")]
        for host in (first, second):
            host.launch()
        self.cluster.admin("cluster", "wait", "--healthy", "--servers=2")
        self._store_files(self.fid_api)
        first.stop()
        first.flags = for_cluster
        first.launch()
        wait_until("the volumes are raised", lambda: self.disks.on_one_machine() == sorted(self.disks.holders()))
        # Deployment.start starts all three.
        first.stop()

    def _store_files(self, *apis: Api) -> None:
        for api in apis:
            self.ledger.store(api, [FILE_BYTES] * FILES_PER_API)

    def _begin(self, step: str, *loads: BackgroundLoad) -> None:
        """Ends the previous step, once each load has made progress in the state that it left."""
        goals = {load: len(load.succeeded) + self.requests_per_step for load in loads}

        def has_progressed() -> bool:
            for load in loads:
                load.check()
            return all(len(load.succeeded) >= goal for load, goal in goals.items())

        wait_until(f"requests succeed {self.disks.step}", has_progressed)
        self.disks.verify()
        self.disks.step = step

    def _restart(self, host: Dulse, binary: str) -> None:
        with self.cluster.stopped(host):
            host.binary = binary
            host.launch()
            self.cluster.wait_until_joined(host)
            self._settle()
        say(f"done {self.disks.step}; {self.cluster.leader().name} leads")

    def _settle(self) -> None:
        if self.shares_machine:
            self.cluster.admin("cluster", "wait", f"--servers={len(self.cluster.hosts)}")
        else:
            self._wait_until_healthy()
        self.cluster.wait_until_whole()

    def _wait_until_healthy(self) -> None:
        self.cluster.admin("cluster", "wait", "--healthy", f"--servers={len(self.cluster.hosts)}")

    def _health(self) -> Any:
        return get_json(self.cluster.leader().master, "/cluster/health")

    def _print_health(self) -> None:
        health = self._health()
        shared = len(self.disks.on_one_machine())
        print(f"after: {health['verdict']} at feature level {health['feature_level']}; {shared} volumes on one machine")
        for finding in (*health["findings"], *health.get("notices", ())):
            print(f"  {finding['code']}: {finding['sentence']}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--before", type=os.path.realpath, help="the binary to upgrade from")
    parser.add_argument("--scenario", choices=("spread", "shared-machine"), default="spread")
    parser.add_argument("--watch", type=float, default=15, help="seconds to watch for moves after the last step")
    parser.add_argument("--requests", type=int, default=60, help="of each load between two steps")
    options = parser.parse_args()
    with Deployment(options.before or released_binary()) as cluster:
        upgrade = Upgrade(cluster, options.scenario == "shared-machine", options.requests)
        upgrade.run(os.environ["DULSE"], options.watch)


if __name__ == "__main__":
    run_check(main, Violation)
