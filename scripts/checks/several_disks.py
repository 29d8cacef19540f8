"""Destroys and replaces each disk of a `dulse server` in turn, under S3 load.

    scripts/check several-disks [--disks 4] [--machines 1] [--objects 200] [--rounds 1] [--replace N]
                                [--refill-mib 2] [SERVER FLAGS...]

Each disk is an ext4 on a loop device. It is shut down while the server writes to it, unmounted, and formatted
anew. While every second one is missing, the server is also killed and started again. With --machines 3, three
servers run with --peers, and the disks of the first are destroyed. --objects of up to 2 MiB are stored for each
machine beforehand. --replace stops after N disks. Other flags go to `dulse server`.

Exit 1 unless every object stays readable and writes go on at the same address, each replacement gets --refill-mib
without a command, and no acknowledged write is lost. Needs root, util-linux, iproute2 and e2fsprogs.
"""

import argparse
import json
import os
import random
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cut_disk import CutDisk, Unavailable
from dulse_process import Dulse, new_secret
from entry import run_check
from file_ledger import Ledger, S3Api, Violation
from isolation import isolate
from launcher import wait_until
from process import ScriptError
from s3_load import Load
from servers import get_json, say

DISK_BYTES = 512 << 20
MAX_OBJECT_BYTES = 2 << 20
WRITES_PER_STEP = 100
REPAIR_LIMIT_S = 600


class Machine(Dulse):
    """A `dulse server` and its disks."""

    def __init__(self, number: int, disks: int, cleanup: ExitStack) -> None:
        directory = Path(os.environ["SCRATCH"], f"machine{number}")
        self.disks = [CutDisk(directory / f"disk{disk}", DISK_BYTES) for disk in range(1, disks + 1)]
        for disk in self.disks:
            cleanup.callback(disk.detach)
            disk.attach()
        super().__init__(directory, *(f"--dir={disk.mount_point}" for disk in self.disks), ip=f"127.0.0.{number}")
        self.log_path = Path(os.environ["CHECK_CACHE"], self.log_path.name)
        self.log_path.unlink(missing_ok=True)
        cleanup.callback(self.kill9)

    def unmount(self, disk: CutDisk) -> None:
        try:
            # Requests that went through the disk's server may wait for other disks first.
            wait_until("the disk is unmounted", lambda: disk.unmount() is None, 30)
        except ScriptError as error:
            files = map(os.path.realpath, Path(f"/proc/{self.pid}/fd").iterdir())
            held = [file for file in files if file.startswith(disk.mount_point)]
            raise ScriptError(f"{error}; the server holds {held}") from None

    def ask(self, path: str) -> Any:
        return get_json(self.master, path, timeout=5)

    def findings(self) -> dict[str, str]:
        return {finding["code"]: finding["sentence"] for finding in self.ask("/cluster/health")["findings"]}

    def is_whole(self, servers: int) -> bool:
        health = self.ask("/cluster/health")
        if health["findings"]:
            raise ScriptError(str(health["findings"]))
        alive = [server for server in health["servers"] if server["state"] == "alive"]
        return len(alive) == servers and len(health["masters"]) == 3


def is_refilled(disk: CutDisk) -> bool:
    """Whether the server has adopted the disk, and has finished with the one that it replaces."""
    roster = json.loads(Path(disk.mount_point, "disks.json").read_text())
    return not roster["replaced"]


def data_bytes(disk: CutDisk) -> int:
    """In volumes, which are the files at the top of the directory."""
    return sum(file.stat().st_size for file in Path(disk.mount_point).iterdir() if file.is_file())


def replace(machines: list[Machine], number: int, load: Load, objects: Ledger, refill_bytes: int) -> None:
    machine, is_restarted = machines[0], number % 2 == 1
    disk = machine.disks[number]
    had_bytes, had_master = data_bytes(disk), Path(disk.mount_point, "master").exists()
    load.wait_for_writes(WRITES_PER_STEP)
    began = time.monotonic()
    disk.cut()
    wait_until("the failure is reported", lambda: disk.mount_point in machine.findings().get("DISK_FAILED", ""))
    machine.unmount(disk)
    unmounted_s = time.monotonic() - began
    objects.read_all()
    load.wait_for_writes(WRITES_PER_STEP)
    if is_restarted:
        machine.kill9()
        machine.launch()
        machine.wait_for_s3()
        objects.read_all()
        load.wait_for_writes(WRITES_PER_STEP)
    if stray := os.listdir(disk.mount_point):
        raise ScriptError(f"the server wrote to the empty mount point: {stray}")
    began = time.monotonic()
    disk.make_anew()
    wait_until("the replacement is refilled", lambda: is_refilled(disk), REPAIR_LIMIT_S)
    servers = len(machines) * len(machine.disks)
    wait_until("the cluster is healthy", lambda: all(each.is_whole(servers) for each in machines), REPAIR_LIMIT_S)
    if (has_bytes := data_bytes(disk)) < refill_bytes:
        raise ScriptError(f"the replacement of disk {number + 1} holds only {has_bytes} bytes")
    say(
        f"disk {number + 1} ({had_bytes >> 20} MiB{' and a master' if had_master else ''}) destroyed: unmounted after "
        f"{unmounted_s:.1f} s; {len(objects.files)} objects intact; "
        f"{'server killed and restarted; ' if is_restarted else ''}"
        f"replacement holds {has_bytes >> 20} MiB after {time.monotonic() - began:.1f} s"
    )


def verify_separation(machine: Machine) -> None:
    volumes = [volume["id"] for volume in machine.ask("/ui/status.json")["volumes"]]
    for volume in volumes:
        urls = [location["url"] for location in machine.ask(f"/dir/lookup?volumeId={volume}")["locations"]]
        if len({url.split(":")[0] for url in urls}) < len(urls):
            raise ScriptError(f"replicas of volume {volume} share a machine: {urls}")
    say(f"{len(volumes)} volumes have their replicas on separate machines")


def run(machines: list[Machine], options: argparse.Namespace, flags: list[str]) -> None:
    secret = new_secret(Path(os.environ["SCRATCH"], "secret"))
    for machine in machines:
        machine.flags += flags
        if len(machines) > 1:
            machine.flags.append(f"--peers={','.join(each.master for each in machines)}")
            machine.settings = secret
        machine.launch()
    for machine in machines:
        machine.wait_for_s3()
    objects, api = Ledger(), S3Api(lambda: [machines[0].s3], "stored")
    api.create_bucket()
    objects.store(api, random.choices(range(1, MAX_OBJECT_BYTES), k=options.objects * len(machines)))
    numbers = ([*range(options.disks)] * options.rounds)[: options.replace]
    with Load([machine.s3 for machine in machines], "load") as load:
        for number in numbers:
            replace(machines, number, load, objects, options.refill_mib << 20)
        load.wait_for_writes(WRITES_PER_STEP)
    load.verify()
    objects.read_all()
    if len(machines) > 1:
        verify_separation(machines[0])
    if (code := machines[0].stop()) != 0:
        raise ScriptError(f"the server stopped with exit code {code}")
    say(f"{len(numbers)} disks replaced; all {len(objects.files)} stored objects are intact")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--disks", type=int, default=4)
    parser.add_argument("--machines", type=int, choices=(1, 3), default=1)
    parser.add_argument("--objects", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--replace", type=int)
    parser.add_argument("--refill-mib", type=int, default=2)
    options, flags = parser.parse_known_args()
    isolate(Path(os.environ["SCRATCH"]))
    with ExitStack() as cleanup:
        machines = [Machine(number, options.disks, cleanup) for number in range(1, options.machines + 1)]
        say(f"server logs: {os.environ['CHECK_CACHE']}")
        run(machines, options, [flag for flag in flags if flag != "--"])


if __name__ == "__main__":
    run_check(main, Violation, Unavailable)
