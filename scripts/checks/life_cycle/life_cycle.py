"""Takes a cluster through its life on small file systems, under fid and S3 load.

    scripts/check life-cycle [--file-system ext4|tmpfs] [--disk-mib 32] [--stages 8]

One server grows to three, fills up, gets one more server, grows to six and is coded, fills up again, has half
its files deleted, takes uploads again, and is drained back to three. The operator runs only `dulse server`,
`dulse volume`, `dulse cluster drain` and `dulse cluster forget`.

After each stage, all masters must give one verdict, and requests must confirm it. Then as many servers are killed
as the masters claim to tolerate, every file is read, and the servers are started again.

Exit 1 if a stage is not reached, a report is false, or an acknowledged upload or delete is lost. The logs are kept
in target/checks/life-cycle. Needs util-linux and iproute2; ext4 also needs root, loop devices and e2fsprogs.
"""

import argparse
import os
import random
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from entry import positive, run_check
from file_ledger import Api, BackgroundLoad, FidApi, Ledger, RequestFailed, S3Api, Violation, retry
from isolation import isolate
from launcher import wait_until
from operated_cluster import ERASURE_AFTER_S, MASTERS, RESERVE_BYTES, VOLUME_BYTES, Machine, OperatedCluster
from process import ScriptError
from servers import say
from verdicts import PROBE_BYTES, Observation, Observer, Report

FILE_BYTES = range(64 << 10, 256 << 10)
LOAD_PAUSE_S = 0.3
# For a change of state that moves no data, and for one that does.
SETTLE_LIMIT_S, CONVERGE_LIMIT_S = 90, 300
# A cluster is full once it has refused uploads for longer than coding takes to begin.
REFUSED_FOR_S = ERASURE_AFTER_S + 3
# Half the files are deleted. Volumes below the garbage threshold may keep their part.
MAX_SHARE_AFTER_DELETES = 0.7
# Of what three servers held when they were full: the rest is for garbage and for the transfers of a drain.
MAX_SHARE_BEFORE_DRAIN = 0.6
SPACE_FINDINGS = ("FULL", "LOW_SPACE")


class LifeCycle:
    """Each public method is a stage, and returns the report on which the masters have settled."""

    def __init__(self, cluster: OperatedCluster) -> None:
        self.cluster, self.ledger = cluster, Ledger()
        self.s3 = S3Api(cluster.gateways, "files")
        self.apis: list[Api] = [FidApi(cluster.masters), self.s3]
        self.observer = Observer(cluster, self.ledger, self.apis)
        self.capacity_of_three_bytes = 0

    def one_server(self) -> Report:
        self._upload(3 * VOLUME_BYTES)
        return self._await_serving()

    def three_servers(self) -> Report:
        self.cluster.restart_with_peers()
        report = self._await_serving()
        if report.masters != MASTERS or not report.tolerance.masters or not report.tolerance.servers:
            raise Violation(f"three servers are reported as healthy, but depend on one of them: {report}")
        return report

    def full(self) -> Report:
        report = self._fill()
        self.capacity_of_three_bytes = self.ledger.stored_bytes()
        return report

    def four_servers(self) -> Report:
        self._fill()
        self.cluster.add_volume_server()
        self._await_serving("LOW_SPACE")
        self._upload(VOLUME_BYTES)
        return self._await_serving("LOW_SPACE")

    def six_servers_coded(self) -> Report:
        self.cluster.add_volume_server()
        self.cluster.add_volume_server()
        self._upload(self.capacity_of_three_bytes // 4)
        wait_until("every full volume is coded", self._is_coded, CONVERGE_LIMIT_S)
        return self._await_serving("LOW_SPACE")

    def full_again(self) -> Report:
        return self._fill()

    def half_deleted(self) -> Report:
        self._fill()
        stored_bytes, used_bytes = self.ledger.stored_bytes(), self.cluster.volume_bytes()
        # By API, because the two may alternate in the ledger.
        files = [file for file in self.ledger.stored() if file.size_bytes in FILE_BYTES]
        self.ledger.delete_all(sorted(files, key=lambda file: file.api.label)[::2])
        deleted_bytes = stored_bytes - self.ledger.stored_bytes()

        def has_shrunk() -> bool:
            if (now_bytes := self.cluster.volume_bytes()) > used_bytes * MAX_SHARE_AFTER_DELETES:
                raise ScriptError(f"volumes took {used_bytes >> 20} MiB, and still take {now_bytes >> 20} MiB")
            return True

        wait_until("the space of the deleted files is free", has_shrunk, CONVERGE_LIMIT_S)
        self._await_serving("LOW_SPACE")
        self._upload(deleted_bytes // 4)
        return self._await_serving("LOW_SPACE")

    def drained_to_three(self) -> Report:
        # Even half of what six disks hold in shards is more than three hold in replicas.
        excess_bytes = self.ledger.stored_bytes() - self.capacity_of_three_bytes * MAX_SHARE_BEFORE_DRAIN
        files, surplus = self.ledger.stored(), []
        for file in random.sample(files, len(files)):
            if excess_bytes > 0:
                surplus.append(file)
                excess_bytes -= file.size_bytes
        self.ledger.delete_all(surplus)
        self.cluster.retire(self.cluster.machines[MASTERS:])
        report = self._await_serving()
        if not report.tolerance.masters or not report.tolerance.servers:
            raise Violation(f"three servers are reported as healthy, but depend on one of them: {report}")
        return report

    def survive(self, report: Report, first_victim: Machine) -> str:
        """Kills what the report claims to tolerate, reads every file, and restarts. Returns a summary."""
        victims = self._choose_victims(report, first_victim)
        if not victims:
            return f"{self.ledger.read_all()} files verified"
        for victim in victims:
            victim.kill9()
        count = self.ledger.read_all()
        self.observer.settle("the loss is reported", lambda _, now: "SERVER_GONE" in now.findings, SETTLE_LIMIT_S)
        for victim in victims:
            victim.launch()
        self.observer.settle("the killed servers are back", self._is_whole, CONVERGE_LIMIT_S)
        return f"{count} files verified without {' and '.join(victim.name for victim in victims)}"

    def _choose_victims(self, report: Report, first: Machine) -> list[Machine]:
        if report.tolerance.servers is None:
            raise Violation(f"there are volumes, but their tolerance is unknown: {report}")
        others = [machine for machine in self.cluster.running() if machine is not first]
        victims: list[Machine] = []
        for machine in [first, *random.sample(others, len(others))]:
            masters = sum(victim.has_master for victim in [*victims, machine])
            if len(victims) < report.tolerance.servers and masters <= report.tolerance.masters:
                victims.append(machine)
        if len(victims) < min(report.tolerance.servers, report.tolerance.masters):
            raise Violation(f"more losses are tolerated than there are servers: {report}")
        return victims

    def _is_whole(self, seen: Observation, report: Report) -> bool:
        """Whether all servers are there, and nothing but space is lacking."""
        is_complete = report.live_servers == len(self.cluster.running()) and report.has_only(*SPACE_FINDINGS)
        return is_complete and not seen.read_errors and not seen.delete_errors

    def _await_serving(self, *allowed_findings: str) -> Report:
        def is_serving(seen: Observation, report: Report) -> bool:
            return self._is_whole(seen, report) and report.has_only(*allowed_findings) and not seen.upload_errors

        return self.observer.settle("all servers have joined, and all requests work", is_serving, CONVERGE_LIMIT_S)

    def _is_coded(self) -> bool:
        stages = {volume["id"]: volume["stage"] for volume in self.cluster.ask("/cluster/erasure-coding")["volumes"]}
        volumes = self.cluster.ask("/ui/status.json")["volumes"]
        full = {volume["id"] for volume in volumes if volume["size_bytes"] >= VOLUME_BYTES} | set(stages)
        if waiting := sorted(volume for volume in full if stages.get(volume) != "coded"):
            notices = self.cluster.ask("/cluster/health")["notices"]
            raise ScriptError(f"of {len(full)} full volumes, {waiting} are not coded; notices: {notices}")
        if not full:
            raise ScriptError("no volume is full")
        return True

    def _upload(self, total_bytes: int) -> None:
        """Uploads at least so much, half through each API."""

        def upload_half(api: Api) -> None:
            left_bytes = total_bytes // 2
            while left_bytes > 0:
                left_bytes -= retry(partial(self.ledger.upload, api, random.choice(FILE_BYTES))).size_bytes

        with ThreadPoolExecutor(len(self.apis)) as pool:
            list(pool.map(upload_half, self.apis))

    def _upload_until_refused(self, api: Api) -> None:
        accepted_at, refusals = time.monotonic(), 0
        while time.monotonic() - accepted_at < REFUSED_FOR_S:
            try:
                # A smaller file may still fit.
                self.ledger.upload(api, max(random.choice(FILE_BYTES) >> refusals, PROBE_BYTES))
                accepted_at, refusals = time.monotonic(), 0
            except RequestFailed:
                refusals += 1
                time.sleep(0.5)

    def _fill(self) -> Report:
        """Uploads until both APIs keep refusing. Coding and vacuums may free space several times before that."""
        deadline = time.monotonic() + CONVERGE_LIMIT_S
        while time.monotonic() < deadline:
            with ThreadPoolExecutor(len(self.apis)) as pool:
                list(pool.map(self._upload_until_refused, self.apis))
            report = self.observer.settle("a full cluster serves reads and deletes", self._is_whole, SETTLE_LIMIT_S)
            if report.is_full():
                return report
        raise ScriptError(f"uploads were refused again and again, but the cluster never stayed full: {report}")


def live(cluster: OperatedCluster, stage_count: int | None) -> None:
    life = LifeCycle(cluster)
    # Each stage, and the number of the first machine that is killed after it.
    stages: list[tuple[str, Callable[[], Report], int]] = [
        ("one server", life.one_server, 1),
        ("grown to three", life.three_servers, 1),
        ("full", life.full, 2),
        ("one more server", life.four_servers, 4),
        ("grown to six and coded", life.six_servers_coded, 5),
        ("full again", life.full_again, 3),
        ("half deleted, and uploads again", life.half_deleted, 6),
        ("drained to three", life.drained_to_three, 1),
    ]
    cluster.start_alone()
    life.s3.create_bucket()
    with BackgroundLoad(life.ledger, life.apis, LOAD_PAUSE_S) as load:
        for number, (name, reach, victim) in enumerate(stages[:stage_count], 1):
            say(f"{time.strftime('%H:%M:%S', time.gmtime())} stage {number} of {len(stages)}: {name}")
            report = reach()
            say(
                f"  {' '.join([report.verdict, *report.findings])}; {life.ledger.stored_bytes() >> 20} MiB of files in "
                f"{cluster.volume_bytes() >> 20} MiB; tolerates {report.tolerance.servers} of the servers and "
                f"{report.tolerance.masters} of the masters"
            )
            say(f"  {life.survive(report, cluster.machines[victim - 1])}")
            load.check()
    say(f"background load: {load.summary()}")
    say(f"passed: none of {life.ledger.read_all()} acknowledged files is lost, changed or back after its delete")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--file-system", choices=("ext4", "tmpfs"), default="ext4")
    parser.add_argument("--disk-mib", type=int, default=32, help="the size of each of the six file systems")
    parser.add_argument("--stages", type=positive(int), help="stop after so many")
    options = parser.parse_args()
    if options.disk_mib << 20 < (min_bytes := 5 * RESERVE_BYTES):
        parser.error(f"--disk-mib must be at least {min_bytes >> 20}")
    logs = Path(os.environ["CHECK_CACHE"], "logs")
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    isolate(Path(os.environ["SCRATCH"]))
    cluster, began = OperatedCluster(logs), time.monotonic()
    with ExitStack() as cleanup:
        for machine in cluster.machines:
            machine.mount(options.file_system, options.disk_mib << 20, cleanup)
        try:
            live(cluster, options.stages)
        finally:
            cluster.save_state()
            say(f"after {time.monotonic() - began:.0f} s; logs, the last status and the disks' files are in {logs}")


if __name__ == "__main__":
    run_check(main, Violation)
