"""What the processes say about themselves and the cluster. Nothing here is taken as true."""

import json
import re
from dataclasses import dataclass
from typing import Any

from operator_ledger import send

ADDRESS = re.compile(r"\d+\.\d+\.\d+\.\d+:\d+")
VOLUME_LIST = re.compile(r"\bvolumes? \(?(\d+(?:, \d+)*)\b(?!\.\d)")
NO_REMEDY = re.compile(r"\b[A-Z]{2,}\b|masters add$|^dulse status")
# Findings about files that are kept, but not served.
SPARE_REPLICA_CODES = ("REPLICA_UNASSIGNED", "REPLICA_SET_ASIDE")
# With these, a master's status may be its own view, and not the leader's.
LEADERLESS_CODES = ("NO_LEADER", "STARTING")
UNIQUE_WRITES = "that the cluster lacks"


@dataclass(frozen=True)
class Finding:
    code: str
    # The message and the remedy.
    text: str
    commands: tuple[str, ...]
    # The release has no list of commands, so they were taken from the message.
    is_prose: bool
    # It ends without an operator.
    is_in_progress: bool = False

    @staticmethod
    def parse(stated: Any) -> Finding:
        sentence, remedy = stated["sentence"], stated.get("remedy", "")
        text = sentence if remedy in sentence else f"{sentence}: {remedy}"
        is_prose = "commands" not in stated
        commands = quoted_commands(text) if is_prose else tuple(stated["commands"])
        return Finding(stated["code"], text, commands, is_prose, bool(stated.get("in_progress")))

    def addresses(self) -> set[str]:
        return set(ADDRESS.findall(" ".join([self.text, *self.commands])))

    def volumes(self) -> set[int]:
        return {int(volume) for listed in VOLUME_LIST.findall(self.text) for volume in listed.split(", ")}

    @property
    def names_other_history(self) -> bool:
        return self.code in SPARE_REPLICA_CODES or (self.code == "SERVER_COPY" and UNIQUE_WRITES in self.text)

    def __str__(self) -> str:
        return f"{self.code}: {self.text}" + ("" if self.is_prose else f" {list(self.commands)}")


@dataclass(frozen=True)
class Status:
    """One master's `/ui/status.json`."""

    cluster: str | None
    is_healthy: bool
    findings: tuple[Finding, ...]
    notices: dict[str, str]
    default_replicas: int
    volume_replicas: dict[int, int]
    # The addresses of each volume's servers.
    holders: dict[int, list[str]]
    writable: frozenset[int]
    # By `servers`, `machines` and `masters`; 0 if it is unknown.
    tolerance: dict[str, int]
    voters: int
    # The addresses of the volume servers that `dulse cluster wait --servers` counts.
    connected: tuple[str, ...]

    @staticmethod
    def parse(stated: Any) -> Status:
        return Status(
            cluster=stated["cluster"],
            is_healthy=stated["health"]["verdict"] == "healthy",
            findings=tuple(map(Finding.parse, stated["health"]["findings"])),
            notices={notice["code"]: notice["sentence"] for notice in stated["notices"]},
            default_replicas=_replicas(stated["default_replication"]),
            volume_replicas={volume["id"]: _replicas(volume["replication"]) for volume in stated["volumes"]},
            holders={volume["id"]: volume["servers"] for volume in stated["volumes"]},
            writable=frozenset(volume["id"] for volume in stated["volumes"] if volume["state"] == "writable"),
            tolerance={scope: stated["tolerance"][scope] or 0 for scope in ("servers", "machines", "masters")},
            voters=stated["tolerance"]["of"]["masters"],
            connected=tuple(server["url"] for server in stated["servers"] if server["state"] == "alive"),
        )

    @property
    def has_leader(self) -> bool:
        return all(finding.code not in (*LEADERLESS_CODES, "MASTER_REMOVED") for finding in self.findings)

    @property
    def is_starting(self) -> bool:
        return any(finding.code == "STARTING" for finding in self.findings)

    def replicas_of(self, volume: int) -> int:
        is_excepted = "REPLICATION_BELOW_DEFAULT" in self.notices
        return max(self.volume_replicas.get(volume, 1), 1 if is_excepted else self.default_replicas)


def status_of(master: str) -> Status | None:
    response = send(master, "/ui/status.json")
    return Status.parse(json.loads(response.body)) if response.status == 200 else None


def leads(master: str) -> bool:
    response = send(master, "/cluster/status")
    return response.status == 200 and bool(json.loads(response.body).get("IsLeader"))


def is_ready(address: str) -> bool:
    return send(address, "/readyz").status == 200


def is_safe_to_stop(master: str) -> bool:
    response = send(master, "/cluster/safe-to-stop")
    return response.status == 200 and json.loads(response.body)["status"] == "safe"


def quoted_commands(text: str) -> tuple[str, ...]:
    """The commands between backticks that change something and need nothing filled in."""
    return tuple(line for line in re.findall(r"`((?:dulse|mv) [^`]+)`", text) if not NO_REMEDY.search(line))


def _replicas(replication: str) -> int:
    return 1 + sum(map(int, replication))
