"""Two views of where volumes are: the data directories, and what the leader reports."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Self

from background import Background
from dulse_process import Dulse
from launcher import wait_until
from ledger import Violation
from s3_deployment import Deployment
from volume_placement import Placement, placements

SCAN_PAUSE_S = 0.1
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


class Placements:
    """The placement that each volume had when it was first seen."""

    def __init__(self, cluster: Deployment) -> None:
        self.cluster = cluster
        self.known: dict[int, Placement] = {}

    def verify(self, when: str) -> None:
        found = wait_until("the cluster is healthy", lambda: placements(self.cluster.leader().master))
        for volume, placement in self.known.items():
            if found.get(volume) != placement:
                raise Violation(f"volume {volume} has changed {when}: from {placement} to {found.get(volume)}")
        self.known = found

    def summary(self) -> str:
        coded = sum(placement.code is not None for placement in self.known.values())
        single = sum(placement.replication == "000" for placement in self.known.values())
        return f"none of {len(self.known)} volumes moved or changed ({coded} coded, {single} with one replica)"
