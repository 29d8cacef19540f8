"""Lets one idle ext4 die, or turn read-only as after an error, under each kind of server.

Within a minute the status must name that disk, and its replicas must be replaced. Until then `prepare-stop` must let no
other server stop, and never while a master lacks its disk. No process may exit. A read-only disk that stays in service
also has an unreplicated volume with a bad sector, and a backup must get all its other files.

The seed chooses the first case, so `--seed N --rounds 1` plays case N alone.
"""

import dataclasses
import random
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from fault_trial import Trial
from worn_volumes import StoredVolume, fill, volume_and_key

from dulse_process import Admin, Dulse, new_secret
from file_ledger import FidApi, File, Ledger, retry
from known_needles import rng_of
from launcher import Process, environment, wait_until
from ledger import Violation
from loop_disks import MEDIUM_ERRORS, plain_disk, worn_disk
from process import ScriptError
from servers import get_json, say

DISK_BYTES = 1 << 30
NOTICE_LIMIT_S = 60
# Longer than the checkpoints and catalog flushes that follow the last upload.
IDLE_S = 15
MASTER_FLAGS, VOLUME_FLAGS = ("--volume-size-limit=100MB",), ("--max-volumes=100",)
REPLICATED, UNREPLICATED = "collection=two&replication=001", "collection=one&replication=000"
PEERS = "--peers=127.0.0.1,127.0.0.2,127.0.0.3"
# The first server has the disk that fails.
FIRST_SERVER, FIRST_OF_SEVERAL_DISKS = "127.0.0.1:8080", "127.0.0.1:8081"
OTHER_MASTER, OTHER_SERVER, RESTORED = "127.0.0.2:9333", "127.0.0.2:8080", "127.0.0.9"


class Site:
    """The processes and disks of one round, which `stack` releases."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.failing_dir = directory / "failing"
        self.disk = stack.enter_context(worn_disk(self.failing_dir, DISK_BYTES))
        # Without a secret, all cluster ports would be on one address.
        self.settings = new_secret(directory / "secret")
        self.processes: list[Dulse] = []
        self.master, self.failing_server, self.partner = OTHER_MASTER, FIRST_SERVER, OTHER_SERVER
        self.disks = 0

    def new_disk(self) -> Path:
        self.disks += 1
        path = self.directory / f"disk{self.disks}"
        self.stack.enter_context(plain_disk(path, DISK_BYTES))
        return path

    def add(self, role: str, host: int, *flags: str) -> None:
        flags += (MASTER_FLAGS if role != "volume" else ()) + (VOLUME_FLAGS if role != "master" else ())
        directory, ip = self.directory / f"{role}{host}", f"127.0.0.{host}"
        self.processes.append(Dulse(directory, *flags, role=role, ip=ip, settings=self.settings))

    def add_volume_servers(self, master: str, *flags_of_first: str) -> None:
        for host in (1, 2, 3):
            self.add("volume", host, f"--master={master}", *(flags_of_first if host == 1 else ()))

    def add_servers(self, *flags_of_first: str) -> None:
        for host in (1, 2, 3):
            self.add("server", host, PEERS, *(flags_of_first if host == 1 else ()))

    def add_only_server(self, *flags: str) -> None:
        self.add("server", 1, *flags)
        self.master, self.failing_server, self.partner = "127.0.0.1:9333", FIRST_OF_SEVERAL_DISKS, "127.0.0.1:8082"

    def start(self) -> None:
        for process in self.processes:
            self.stack.callback(process.kill9)
            process.launch()
        for process in self.processes:
            process.wait_until("it is ready", process.has_announced)


def volume_server(site: Site) -> None:
    site.add("master", 2)
    site.add_volume_servers(OTHER_MASTER, f"--dir={site.failing_dir}")


def volume_server_with_two_dirs(site: Site) -> None:
    site.add("master", 2)
    site.add_volume_servers(OTHER_MASTER, f"--dir={site.failing_dir}", f"--dir={site.new_disk()}")


def server(site: Site) -> None:
    site.add_servers(f"--dir={site.failing_dir}")


def server_with_four_disks(site: Site) -> None:
    site.add_only_server(*(f"--dir={path}" for path in (site.failing_dir, *(site.new_disk() for _ in range(3)))))


def master(site: Site) -> None:
    for host in (1, 2, 3):
        site.add("master", host, PEERS, *([f"--dir={site.failing_dir}"] if host == 1 else []))
    site.add_volume_servers(PEERS.removeprefix("--peers="))


def master_dir(site: Site) -> None:
    site.add_servers(f"--master-dir={site.failing_dir / 'dulse'}")


def master_dir_beside_three_disks(site: Site) -> None:
    masters = (site.failing_dir, site.new_disk(), site.new_disk())
    flags = [f"--master-dir={path / 'dulse'}" for path in masters]
    site.add_only_server(*flags, *(f"--dir={site.new_disk()}" for _ in range(3)))


def only_server(site: Site) -> None:
    site.add_only_server(f"--dir={site.failing_dir}")


class Case(NamedTuple):
    build: Callable[[Site], None]
    is_dead: bool


WITH_REPLICAS = (volume_server, volume_server_with_two_dirs, server, server_with_four_disks)
WITH_ONLY_A_MASTER = (master, master_dir, master_dir_beside_three_disks)
# A server with several disks closes a read-only one, and a backup needs masters that can write.
BACKED_UP = (volume_server, volume_server_with_two_dirs, server)
CASES = [
    *(Case(build, is_dead) for build in (*WITH_REPLICAS, *WITH_ONLY_A_MASTER) for is_dead in (True, False)),
    Case(only_server, is_dead=False),
]


def play(trial: Trial) -> None:
    for number in trial.rounds():
        index = (trial.seed + number) % len(CASES)
        case = CASES[index]
        label = f"case {index}: {case.build.__name__}, {'dead' if case.is_dead else 'read-only'}"
        say(label)
        with ExitStack() as stack:
            current = Round(Site(trial.directory / str(number), stack), case, rng_of(trial.seed, number))
            try:
                current.run()
            except (ScriptError, Violation) as error:
                trial.tally.find(f"{label}: {error}\n{current.describe()}")


class Round:
    def __init__(self, site: Site, case: Case, rng: random.Random) -> None:
        self.site, self.case, self.rng = site, case, rng
        self.ledger = Ledger()

    def run(self) -> None:
        site, build = self.site, self.case.build
        build(site)
        site.start()
        self.admin("cluster", "wait", "--healthy")
        volumes = self.grow(REPLICATED, 2) if build in WITH_REPLICAS else []
        self.ledger.store(self.api("" if build is only_server else REPLICATED), [1000] * 20)
        backed_up = self.wear_only_replica() if build in BACKED_UP and not self.case.is_dead else None
        time.sleep(IDLE_S)
        if self.case.is_dead:
            site.disk.kill(self.rng.choice(MEDIUM_ERRORS))
        else:
            site.disk.abort()
        began = time.monotonic()

        say(wait_until("the status names the disk", self.finding, NOTICE_LIMIT_S))
        say(f"named after {time.monotonic() - began:.0f} s")
        if build is only_server:
            self.make_master_wait()
        else:
            self.try_to_stop_partner(volumes)
        if volumes:
            left_s = began + NOTICE_LIMIT_S - time.monotonic()
            wait_until("its replicas are replaced", lambda: self.are_replaced(volumes), left_s)
            say(f"replaced after {time.monotonic() - began:.0f} s")
        if build is not only_server:
            self.ledger.store(self.api(REPLICATED), [1000] * 5)
        self.ledger.read_all()
        if backed_up:
            self.back_up(backed_up)
        wait_until("the status still names the disk", self.finding, NOTICE_LIMIT_S)
        for process in site.processes:
            process.require_running()

    def api(self, query: str) -> FidApi:
        return FidApi(lambda: [self.site.master], query)

    @property
    def admin(self) -> Admin:
        return dataclasses.replace(self.site.processes[0].admin, masters=self.site.master)

    def grow(self, query: str, count: int) -> list[StoredVolume]:
        """Volumes with a replica on the failing disk."""
        collection = query.split("&")[0].removeprefix("collection=")
        while len(paths := sorted(self.site.failing_dir.glob(f"{collection}_*.dat"))) < count:
            path = f"/vol/grow?count=1&{query}&dataNode={self.site.failing_server}"
            retry(partial(get_json, self.site.master, path))
        return [StoredVolume(path) for path in paths]

    def wear_only_replica(self) -> list[File]:
        """Fills an unreplicated volume, and breaks one sector. Returns the files that are not on it."""
        volume, ledger = self.grow(UNREPLICATED, 1)[0], Ledger()
        fill(volume, self.api(UNREPLICATED), ledger, self.rng)
        offset = self.rng.choice([record for record in volume.records() if record.is_live][5:20]).start
        hit = volume.live_keys_on_sector(offset)
        self.site.disk.break_sector(volume.dat, offset, self.rng.choice(MEDIUM_ERRORS))
        return [file for file in ledger.stored() if volume_and_key(file.name)[1] not in hit]

    def findings(self) -> Any:
        return get_json(self.site.master, "/cluster/health")["findings"]

    def finding(self) -> str | None:
        failures = (it["sentence"] for it in self.findings() if it["code"] in ("DISK_FAILED", "DIRECTORY_FAILED"))
        return next((str(sentence) for sentence in failures if str(self.site.failing_dir) in sentence), None)

    def are_replaced(self, volumes: list[StoredVolume]) -> bool:
        members = (get_json(self.site.master, f"/cluster/volumes/{volume.id}")["servers"] for volume in volumes)
        return all(len(servers) == 2 and self.site.failing_server not in servers for servers in members)

    def try_to_stop_partner(self, volumes: list[StoredVolume]) -> None:
        def ask() -> subprocess.CompletedProcess[str] | None:
            done = self.admin.attempt("cluster", "prepare-stop", self.site.partner, "--timeout=1s")
            # A new leader refuses for some seconds, whatever the disks do.
            return None if done.returncode and "leader" in done.stderr.splitlines()[-1] else done

        answer = wait_until("a leader decides on prepare-stop", ask)
        say(answer.stderr.splitlines()[-1])
        if answer.returncode:
            return
        if self.case.build in (server, *WITH_ONLY_A_MASTER) or not self.are_replaced(volumes):
            raise ScriptError(f"prepare-stop lets {self.site.partner} stop")

    def make_master_wait(self) -> None:
        """Asks for a change that the only master cannot store. Lookups must go on."""
        only = self.site.processes[0]
        command = [only.binary, "cluster", "maintenance", only.volume, "--for=1m", f"--master={only.master}"]
        change = Process(self.site.directory / "change.log", command, environment() | self.site.settings)
        self.site.stack.callback(change.kill9)
        change.launch()
        only.wait_until("the master waits", lambda: "the master waits for its disk" in only.output())

    def back_up(self, intact: list[File]) -> None:
        """Both commands exit with 1 because of the files on the bad sector."""
        backup = self.site.directory / "backup"
        printed = self.admin.attempt("backup", "create", backup)
        with Dulse(self.site.directory / "restored", ip=RESTORED, settings=self.site.settings) as restored:
            restore = restored.admin.attempt("backup", "restore-cluster", backup, "--replication=000", "--may-lose")
            api = FidApi(lambda: [restored.master])
            try:
                for file in intact:
                    retry(partial(self.ledger.read, file, api))
            except (ScriptError, Violation) as error:
                outputs = (printed.stdout, printed.stderr, restore.stdout, restore.stderr)
                raise ScriptError(f"the backup lacks an intact file: {error}\n{''.join(outputs)}") from None
        say(f"the backup has all {len(intact)} files beside the bad sector")

    def describe(self) -> str:
        try:
            lines = [f"{finding['code']}: {finding['sentence']}" for finding in self.findings()] or ["no findings"]
        except (OSError, ScriptError) as error:
            lines = [f"no status: {error}"]
        return "\n".join([*lines, *(f"== {it.name}\n{it.log_tail(8)}" for it in self.site.processes)])
