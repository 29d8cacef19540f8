"""Gives one of a server's four disks bad sectors, and replaces it under load with the commands of the guide.

The disk wears twice. The first time only replicated volumes are hit: the status must name the disk, and the cluster
must become healthy without a command. The second time unreplicated volumes are hit too, and the drain begins at once,
so that it meets damage that nothing has found yet. Only unreplicated files on a bad sector may be lost.
The rounds take the errors of a medium in turn, and begin with ENODATA.
"""

import errno
import re
import subprocess
from contextlib import ExitStack
from functools import partial
from typing import Any

from fault_trial import Trial
from worn_volumes import DAMAGES, StoredVolume, fill, volume_and_key

from dulse_process import Dulse
from file_ledger import BackgroundLoad, FidApi, File, Ledger, NotFound, RequestFailed, retry
from known_needles import rng_of
from launcher import attempt, environment, output_of, wait_until
from ledger import Violation
from loop_disks import MEDIUM_ERRORS, direct_read_error, plain_disk, worn_disk
from process import ScriptError
from readme_blocks import guide_command
from servers import get_json, say

DISK_BYTES = 1 << 30
# The guide's example: the second disk, on the default ports.
WORN_DISK, WORN_ADDRESS, MASTER = "disk2", "127.0.0.1:8082", "127.0.0.1:9333"
REPLICATED, UNREPLICATED = "collection=two&replication=001", "collection=one&replication=000"
# A vacuum would move the records between the choice of a sector and its damage.
SERVER_FLAGS = ("--garbage-threshold=1", "--volume-size-limit=100MB", "--max-volumes=100")
REQUESTS_PER_S = 50
LOAD_SIZES = (100, 1000, 1000, 20_000)
STATUS_LIMIT_S, COMMAND_LIMIT_S = 60, 180
# A real disk takes seconds for each. The kernel repeats a buffered read, and each scrub tries a sector again.
FAILED_READS_PER_SECTOR = 25


def play(trial: Trial) -> None:
    for number in trial.rounds():
        with ExitStack() as stack:
            current = Round(trial, number, stack)
            try:
                current.run()
            except (ScriptError, Violation) as error:
                trial.tally.find(str(error))
            current.judge_reads()


class WatchedApi(FidApi):
    """Records every read that fails, unless the volume moved between the lookup and the read."""

    def __init__(self, query: str) -> None:
        super().__init__(lambda: [MASTER], query)
        self.failed_reads: dict[str, str] = {}

    def read(self, name: str) -> bytes:
        try:
            return super().read(name)
        except RequestFailed as error:
            if "the volume has left" not in str(error):
                self.failed_reads[name] = str(error)
            raise


class ReplicaApi(FidApi):
    """Reads from one replica, which takes the request for a forwarded one and so asks no other."""

    def __init__(self, address: str) -> None:
        super().__init__(lambda: [MASTER])
        self.address = address

    def read(self, name: str) -> bytes:
        status, _, body = self._send(self.address, "GET", f"/{name}", (200, 404), headers={"dulse-forwarded": "1"})
        if status == 404 and b"volume_not_found" in body:
            raise RequestFailed(f"GET {name}: the volume has left {self.address}")
        if status == 404:
            raise NotFound(f"GET at {self.address} returns 404 {body!r}")
        return body


class Round:
    """One server, whose processes and mounts `stack` releases."""

    def __init__(self, trial: Trial, number: int, stack: ExitStack) -> None:
        self.trial, self.tally, self.rng = trial, trial.tally, rng_of(trial.seed, number)
        self.directory = trial.directory / str(number)
        self.mount_point = self.directory / WORN_DISK
        self.disk = stack.enter_context(worn_disk(self.mount_point, DISK_BYTES))
        disks = [self.directory / f"disk{n}" for n in range(1, 5)]
        for path in disks:
            if path != self.mount_point:
                stack.enter_context(plain_disk(path, DISK_BYTES))
        flags = [*SERVER_FLAGS, *(f"--dir={path}" for path in disks)]
        self.server = stack.enter_context(Dulse(self.directory / "server", *flags, ip="127.0.0.1"))
        self.ledger, self.replicated, self.unreplicated = Ledger(), WatchedApi(REPLICATED), WatchedApi(UNREPLICATED)
        self.broken_sectors = 0
        self.error = MEDIUM_ERRORS[number % len(MEDIUM_ERRORS)]

    def run(self) -> None:
        self.server.admin("cluster", "wait", "--healthy", "--servers=4")
        # No volume is hit twice, because its repair may take it off the disk.
        replicated = self.fill_volumes(self.replicated, 2 * len(DAMAGES))
        unreplicated = self.fill_volumes(self.unreplicated, len(DAMAGES), f"&dataNode={WORN_ADDRESS}")
        self.wear(replicated[: len(DAMAGES)])
        with self.load():
            self.await_notice()
        self.wear(replicated[len(DAMAGES) :])
        hit = self.wear(unreplicated)
        with self.load() as load:
            self.replace_disk()
            lost = [file for file in self.ledger.files if volume_and_key(file.name) in hit and self.read_errors(file)]
            self.expect_named(lost)
            for file in lost:
                file.doubt()
                output_of(self.follow_guide("dulse delete", fid=file.name))
                file.settle(None)
            output_of(self.follow_guide("dulse cluster wait"))
        say(f"during the replacement: {load.summary()}")
        for file in self.ledger.files:
            if errors := self.read_errors(file):
                self.tally.find(f"{file.name} was not lost to a bad sector, but cannot be read: {errors}")
        if notices := self.worn_notices():
            self.tally.find(f"the new disk is called worn: {notices}")

    def load(self) -> BackgroundLoad:
        apis = [(self.replicated, self.unreplicated)[n % 2] for n in range(self.trial.clients)]
        return BackgroundLoad(self.ledger, apis, len(apis) / REQUESTS_PER_S, LOAD_SIZES)

    def fill_volumes(self, api: FidApi, count: int, placement: str = "") -> list[StoredVolume]:
        """Volumes with a replica on the worn disk, in random order."""
        collection = api.query.split("&")[0].removeprefix("collection=")
        while len(paths := sorted(self.mount_point.glob(f"{collection}_*.dat"))) < count:
            get_json(MASTER, f"/vol/grow?count=1&{api.query}{placement}")
        volumes = [StoredVolume(path) for path in self.rng.sample(paths, count)]
        for volume in volumes:
            fill(volume, api, self.ledger, self.rng)
        return volumes

    def wear(self, volumes: list[StoredVolume]) -> set[tuple[int, int]]:
        """Breaks a sector of each volume. Returns the volume and key of each live record that was hit."""
        hit = set()
        for volume, damage in zip(volumes, DAMAGES, strict=True):
            path, offset = damage(volume, self.rng)
            self.disk.break_sector(path, offset, self.error)
            if not self.broken_sectors and (found := direct_read_error(path, offset)) != self.error:
                raise ScriptError(f"this kernel's loop device turns error {self.error} into {found}")
            self.broken_sectors += 1
            keys = volume.live_keys_on_sector(offset) if path == volume.dat else []
            hit |= {(volume.id, key) for key in keys}
            error = errno.errorcode[self.error]
            say(f"{damage.__name__}: {error} in {path.name} at {offset}, under {len(keys)} live files")
        return hit

    def await_notice(self) -> None:
        # The scrub exits with 1 if it finds damage before the load's reads have had it repaired.
        self.follow_guide("dulse volume scrub")
        try:
            notices = wait_until("the status has the notice DISK_WORN", self.worn_notices, STATUS_LIMIT_S)
            if len(notices) != 1 or str(self.mount_point) not in notices[0] or "replace" not in notices[0].lower():
                self.tally.find(f"the status must say to replace {self.mount_point}, and no other disk: {notices}")
            self.server.admin("cluster", "wait", "--healthy", f"--timeout={STATUS_LIMIT_S}s")
            if not self.worn_notices():
                self.tally.find("the notice ended with the repair")
        except ScriptError as error:
            self.tally.find(f"{error}\n{self.findings()}")

    def replace_disk(self) -> None:
        drained = self.follow_guide("dulse cluster drain")
        text = (drained.stdout + drained.stderr).strip()
        say(text)
        # Unreplicated files on a bad sector make the drain fail, after it has moved everything.
        names_lost_files = drained.returncode == 1 and "Keep its disk" in text and "????????" in text
        if not names_lost_files and "can be shut down" not in output_of(drained):
            self.tally.find(f"the drain does not release the disk: {text}")
        with (self.directory / "new.img").open("wb") as image:
            image.truncate(DISK_BYTES)
        output_of(self.follow_guide("umount"))
        wait_until("the server has closed the old disk", lambda: not self.disk.is_in_use(), STATUS_LIMIT_S)
        output_of(self.follow_guide("mkfs.ext4"))

    def follow_guide(self, beginning: str, fid: str = "") -> subprocess.CompletedProcess[str]:
        line = guide_command("maintenance.md", "Replace a worn disk", beginning)
        line = line.replace("/disk2", '"$DISK"').replace("/dev/NEW", '"$NEW"').replace("FID", fid)
        line = line.replace("dulse:", "root:").replace("dulse ", '"$DULSE" ')
        paths = {"DISK": str(self.mount_point), "NEW": str(self.directory / "new.img")}
        try:
            return attempt("bash", "-c", line, limit_s=COMMAND_LIMIT_S, env=environment() | paths)
        except subprocess.TimeoutExpired as error:
            printed = ((error.stdout or b"") + (error.stderr or b"")).decode()[-2000:]
            raise ScriptError(f"`{beginning}` does not end:\n{printed}{self.findings()}") from None

    def read_errors(self, file: File) -> list[str]:
        """The new disk is being filled, so a replica can leave between the lookup and the read."""
        return retry(partial(self.read_each_replica, file))

    def read_each_replica(self, file: File) -> list[str]:
        """The errors of the replicas that are there. Raises if one returns something wrong."""
        locations = get_json(MASTER, f"/dir/lookup?volumeId={volume_and_key(file.name)[0]}")["locations"]
        if file.api is self.replicated and len(locations) < 2:
            raise RequestFailed(f"{file.name} has only the replicas {locations}")
        errors = []
        for location in locations:
            try:
                self.ledger.read(file, ReplicaApi(location["url"]))
                self.tally.count("read from one replica")
            except RequestFailed as error:
                if not is_corruption(error):
                    raise
                errors.append(str(error))
        return errors

    def expect_named(self, lost: list[File]) -> None:
        """The status must name the volumes of the lost files, and a scrub must name the files, and no others."""
        self.tally.count("unreplicated files lost", len(lost))
        if not lost:
            self.tally.find("no file was lost, so the bad sectors had no effect")
        expected = {volume_and_key(file.name) for file in lost}
        volumes = {volume for volume, _ in expected}
        wait_until(f"VOLUME_CORRUPT names {volumes}", lambda: self.corrupt_volumes() == volumes, STATUS_LIMIT_S)
        printed = self.follow_guide("dulse volume scrub").stdout
        # Question marks stand for a cookie that was lost with its record's header.
        named = {volume_and_key(fid) for fid in re.findall(r"needle (\d+,[\w?]+) cannot", printed)}
        if named != expected:
            self.tally.find(f"the scrub must name {[file.name for file in lost]}:\n{printed}")

    def status(self) -> Any:
        return get_json(MASTER, "/cluster/health")

    def findings(self) -> str:
        return "\n".join(f"{finding['code']}: {finding['sentence']}" for finding in self.status()["findings"])

    def worn_notices(self) -> list[str]:
        return [notice["sentence"] for notice in self.status()["notices"] if notice["code"] == "DISK_WORN"]

    def corrupt_volumes(self) -> set[int]:
        findings = (finding for finding in self.status()["findings"] if finding["code"] == "VOLUME_CORRUPT")
        subjects = (re.search(r"volumes? ((?:\d+|, | and )+)", finding["sentence"]) for finding in findings)
        return {int(volume) for subject in subjects if subject for volume in re.findall(r"\d+", subject[1])}

    def judge_reads(self) -> None:
        if failed := list(self.replicated.failed_reads.values()):
            self.tally.find(f"{len(failed)} replicated files could not be read, for example: {failed[0]}")
        failed_reads = self.disk.failed_reads()
        self.tally.count("bad sectors", self.broken_sectors)
        self.tally.count("failed reads of the device", failed_reads)
        if failed_reads > FAILED_READS_PER_SECTOR * self.broken_sectors:
            self.tally.find(f"{self.broken_sectors} bad sectors caused {failed_reads} failed reads of the device")


def is_corruption(error: RequestFailed) -> bool:
    """The response for a large file has begun before its damage is found, and breaks off."""
    return '"corrupt"' in str(error) or "IncompleteRead" in str(error)
