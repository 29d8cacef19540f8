"""The steps of a rolling upgrade, its load, and what must hold after each step."""

import argparse
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from upgrade_undelete import UndeleteLoad
from upgrade_watchers import Disks

from dulse_process import Dulse
from file_ledger import Api, BackgroundLoad, FidApi, Ledger, S3Api
from launcher import wait_until
from process import ScriptError
from s3_deployment import Deployment
from servers import get_json, say

FILES_PER_API, FILE_BYTES = 20, 20_000
LOAD_PAUSE_S = 0.02


class Upgrade:
    """One cluster, from its first start with the old binary to the verdict of the new one. Scenarios extend it."""

    # By default, moves wait for 15 minutes after a server has stopped, which would hide them from this check.
    SERVER_FLAGS: Sequence[str] = ("--shard-repair-delay=1s",)

    @staticmethod
    def deployment(old: str, directory: Path) -> Deployment:
        return Deployment(old, directory=directory)

    def __init__(self, cluster: Deployment, new: str, options: argparse.Namespace) -> None:
        self.cluster, self.new, self.options = cluster, new, options
        self.ledger, self.disks = Ledger(), Disks(cluster.hosts)
        for server in cluster.servers:
            server.flags += self.SERVER_FLAGS
        self.fid_api = FidApi(lambda: [server.master for server in self._running()])
        self.s3_api = S3Api(lambda: [server.s3 for server in self._running()], "files")
        apis: list[Api] = [self.fid_api, self.s3_api]
        self.loads = {api.label: BackgroundLoad(self.ledger, [api] * 2, LOAD_PAUSE_S) for api in apis}
        self.undeletes = UndeleteLoad(cluster, self.fid_api)

    def run(self) -> None:
        self.start()
        self.s3_api.create_bucket()
        self.store_files(self.fid_api, self.s3_api)
        print(f"before: {len(self.disks.holders())} volumes, {len(self.disks.on_one_machine())} on one machine")
        self.cluster.admin("backup", "create", str(self.cluster.directory / "backup"))
        with self.disks:
            with ExitStack() as running:
                self.start_loads(running)
                self._take_steps()
            self.verify_data()
            self.settle()
            self.verify_placement()
        print(f"none of {len(self.disks.known)} volumes moved")
        self._print_health()

    def _take_steps(self) -> None:
        old_level = self._health()["feature_level"]
        first, *_, last = self.cluster.servers
        for host in self.upgraded_hosts():
            self.begin(f"with the upgrade of {host.name}")
            self.upgrade(host)
            if host is first:
                self.submit_large(first, last)
        self.try_rollback()
        self.begin("after finalize-upgrade")
        self.undeletes.flags = ["--incomplete"]
        self.finalize()
        if self._health()["feature_level"] > old_level:
            # Replicas and stubs that the old binary wrote must also pass a start at the new level.
            for host in self.volume_hosts():
                self.begin(f"with the restart of {host.name} at the new level")
                self.restart(host)
        self.submit_large(first)
        self.watch()
        self.begin("after the load")

    def start(self) -> None:
        self.cluster.add("volume", "v1").launch()
        self.cluster.start()
        self.settle()

    def start_loads(self, running: ExitStack) -> None:
        for load in (*self.loads.values(), self.undeletes):
            running.enter_context(load)

    def volume_hosts(self) -> list[Dulse]:
        return [host for host in self.cluster.hosts if host.role != "s3" and host.process]

    def upgraded_hosts(self) -> list[Dulse]:
        return self.volume_hosts()

    def upgrade(self, host: Dulse) -> None:
        host.binary = self.new
        self.restart(host)

    def submit_large(self, *servers: Dulse) -> None:
        if self.options.large_files:
            for server in servers:
                self.undeletes.submit_large(server)

    def try_rollback(self) -> None:
        """Runs when all hosts are upgraded, and the feature level is still the old one."""

    def finalize(self) -> None:
        self.cluster.binary = self.new
        say(self.cluster.finalize_upgrade())

    def settle(self) -> None:
        self.cluster.admin("cluster", "wait", "--healthy", f"--servers={len(self.volume_hosts())}")
        self.cluster.wait_until_whole()

    def watch(self) -> None:
        deadline = time.monotonic() + self.options.watch
        while time.monotonic() < deadline:
            time.sleep(1)
            self.verify_placement()

    def verify_placement(self) -> None:
        self.disks.verify()

    def verify_data(self) -> None:
        for label, load in self.loads.items():
            print(f"{label}: {load.summary()}", *load.failed[:3], sep="\n  ")
        count = self.ledger.read_all() + self.undeletes.verify()
        print(f"undelete: {self.undeletes.summary()}", *self.undeletes.failed[:3], sep="\n  ")
        print(f"none of {count} files is lost")

    def store_files(self, *apis: Api) -> None:
        for api in apis:
            self.ledger.store(api, [FILE_BYTES] * FILES_PER_API)

    def wait_for_progress(self) -> None:
        goals = {load: len(load.succeeded) + self.options.requests for load in self.loads.values()}
        rounds = self.undeletes.succeeded.count("round")

        def has_progressed() -> bool:
            for load in (*goals, self.undeletes):
                load.check()
            if self.undeletes.succeeded.count("round") == rounds:
                raise ScriptError(f"no round of deletes and undeletes has ended: {self.undeletes.failed[-1:]}")
            return all(len(load.succeeded) >= goal for load, goal in goals.items())

        wait_until(f"requests succeed {self.disks.step}", has_progressed)

    def begin(self, step: str) -> None:
        """Ends the previous step, once each load has made progress in the state that it left."""
        self.wait_for_progress()
        self.verify_placement()
        self.disks.step = step

    def restart(self, host: Dulse) -> None:
        with self.cluster.stopped(host):
            host.launch()
            if host.role != "s3":
                self.cluster.wait_until_joined(host)
            self.settle()
        say(f"done {self.disks.step}; {self.cluster.leader().name} leads")

    def _running(self) -> list[Dulse]:
        return [server for server in self.cluster.servers if server.process]

    def _health(self) -> Any:
        return get_json(self.cluster.leader().master, "/cluster/health")

    def _print_health(self) -> None:
        health = self._health()
        shared = len(self.disks.on_one_machine())
        print(f"after: {health['verdict']} at feature level {health['feature_level']}; {shared} volumes on one machine")
        for finding in (*health["findings"], *health.get("notices", ())):
            print(f"  {finding['code']}: {finding['sentence']}")


class RolledBackUpgrade(Upgrade):
    """A released level is frozen, so the old binary alone must serve all that the new one has written at it."""

    def try_rollback(self) -> None:
        for name, binary in (("rollback", self.cluster.first_binary), ("second upgrade", self.new)):
            self.submit_large(self.cluster.servers[0])
            for host in self.volume_hosts():
                self.begin(f"with the {name} of {host.name}")
                host.binary = binary
                self.restart(host)
            say(f"none of {self.ledger.read_all()} files is lost after the {name}")
