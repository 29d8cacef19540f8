"""The machines of one history, and what their operator knows from having set them up and mistreated them."""

import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from operator_claims import Status, status_of
from operator_ledger import Ledger, Response
from operator_nodes import Flags, Node, Role, base_environment, start

from launcher import attempt

COMMAND_LIMIT_S = 60
LOST_VOLUMES = re.compile(r"; lost volumes? (\d+(?:, \d+)*)")
# What a master needs to hear from the rest of its cluster.
CONTACT_FLAGS = ("peers", "ip", "cluster-secret-file")


@dataclass(frozen=True)
class Outcome:
    """Of a command. The code is None if it did not end in time."""

    code: int | None
    output: str


@dataclass(frozen=True, eq=False)
class Undo:
    """Takes back a change to the directories of these nodes."""

    nodes: tuple[Node, ...]
    description: str
    run: Callable[[], None]


class Site:
    def __init__(self, root: Path, logs: Path) -> None:
        self.root, self.logs, self.began = root, logs, time.monotonic()
        self.secret = root / "cluster.secret"
        self.nodes: list[Node] = []
        # Nodes that are lost for good, with their directories.
        self.lost: list[Node] = []
        # Addresses at which a directory was destroyed. Only these may be forgotten while a node has them.
        self.lost_addresses: set[str] = set()
        self.undos: list[Undo] = []
        self.ledger = Ledger()
        self.journal: list[str] = []
        self.step = 0
        self.cluster: str | None = None
        # The volume servers that have joined and not left: the address of each, by its id.
        self.roster: dict[str, str] = {}
        # The ids of those that are being drained, and so may leave.
        self.draining: set[str] = set()
        # By its id, where a server may have run when its directory was destroyed.
        self.last_addresses: dict[str, set[str]] = {}
        # The inodes of the masters' directories when the cluster was last healthy.
        self.real_masters: set[int] = set()
        # Half of those are gone. The masters may then know nothing of a server or a file that they cannot see.
        self.is_record_lost = False
        # The processes that had ended by then.
        self.ended_before_loss: list[subprocess.Popen[bytes] | None] = []
        # The volumes that the operator has copied or moved by hand, and where to.
        self.hand_copies: set[tuple[int, Node]] = set()
        self.promised_replicas = 1
        self._machines = self._names = 0

    def note(self, text: str) -> None:
        self.journal.append(f"{time.monotonic() - self.began:5.0f} s {self.step:3}  {text}")
        with (self.logs / "steps.txt").open("a") as steps:
            print(self.journal[-1], file=steps)

    def trace(self, text: str) -> None:
        with (self.logs / "contradictions.log").open("a") as log:
            print(f"step {self.step}, {text}", file=log)

    def new_machine(self) -> str:
        self._machines += 1
        return f"127.0.1.{self._machines}"

    def add(self, role: Role, flags: Flags) -> Node:
        self._names += 1
        flags = flags | {"cluster-secret-file": str(self.secret)}
        self.nodes.append(Node(f"{role}{self._names}", role, flags, self.root, self.logs))
        return self.nodes[-1]

    def add_volume_server(self, beside: Node | None = None) -> Node:
        flags = {"master": ",".join(node.intended.get("ip", "127.0.0.1") for node in self.masters(self.lost))}
        if beside is None:
            return self.add("volume", flags | {"ip": self.new_machine()})
        address = {name: value for name, value in beside.intended.items() if name == "ip"}
        return self.add("volume", flags | address | {"port": str(8080 + self._names)})

    def masters(self, also: list[Node] | None = None) -> list[Node]:
        return [node for node in self.nodes + (also or []) if node.has_master]

    def volume_servers(self) -> list[Node]:
        return [node for node in self.nodes if node.has_volumes]

    def is_apart(self, node: Node) -> bool:
        """With neither the cluster's state nor contact with it, it cannot know that it belongs to the cluster."""
        if node.has_master:
            is_astray = any(node.flags.get(name) != node.intended.get(name) for name in CONTACT_FLAGS)
            return (is_astray or node.blocked_port is not None) and not self.is_real_master(node)
        identity = node.identity()
        return node.flags != node.intended and (identity is None or identity.cluster != self.cluster)

    def is_real_master(self, node: Node) -> bool:
        return node.master_inode() in self.real_masters

    def has_refused_loss(self, node: Node) -> bool:
        """It has refused to run since the record was lost, so the masters have had the chance to hear of it."""
        return node.has_given_up and node.process not in self.ended_before_loss

    def speakers(self) -> list[Node]:
        """The masters whose claims are about this cluster."""
        return [node for node in self.masters() if node.is_awake and not self.is_apart(node)]

    def statuses(self) -> dict[Node, Status]:
        return {node: status for node in self.speakers() if (status := status_of(node.master_address))}

    def upload(self, master: Node) -> Response:
        if all(node.flags.get("default-replication") == "000" for node in self.masters()):
            self.promised_replicas = 1
        return self.ledger.upload(master.master_address, self.promised_replicas)

    def note_health(self, statuses: dict[Node, Status]) -> None:
        """All masters are healthy, and the oracle agrees: from now on they answer for what they have."""
        self.real_masters = {inode for node in statuses if (inode := node.master_inode())}
        self.promised_replicas = max(self.promised_replicas, *(it.default_replicas for it in statuses.values()))
        connected = {address for status in statuses.values() for address in status.connected}
        for node in self.volume_servers():
            identity = node.identity()
            is_staying = identity and identity.server not in self.draining and not node.is_draining
            if identity and is_staying and node.is_awake and node.volume_address in connected:
                self.roster[identity.server] = node.volume_address

    def note_destruction(self) -> None:
        """Call after the operator has changed a directory."""
        self.ledger.note_destruction(self.nodes)
        if 2 * sum(map(self.is_real_master, self.nodes)) <= len(self.real_masters):
            self.lose_record()
        if self.is_record_lost:
            self.roster.clear()
            self.promised_replicas = 1
            self.ledger.write_off()

    def lose_record(self) -> None:
        if not self.is_record_lost:
            self.is_record_lost = True
            self.ended_before_loss = [node.process for node in self.nodes if node.has_given_up]

    def erase(self, node: Node, path: Path) -> None:
        """Destroys the directory of a stopped node, or its master's part."""
        if path == node.directory:
            self.lost_addresses |= node.known_addresses
            if identity := node.identity():
                self.lost_addresses |= {identity.server, self.roster.get(identity.server, identity.server)}
                self.last_addresses.setdefault(identity.server, set()).update(node.known_addresses)
        if path.exists():
            shutil.rmtree(path)

    def discard(self, node: Node) -> None:
        node.halt(is_orderly=False)
        node.unblock()
        self.erase(node, node.directory)
        self.nodes.remove(node)
        self.undos = [undo for undo in self.undos if node not in undo.nodes]
        self.note_destruction()

    @contextmanager
    def stopped(self, *nodes: Node) -> Iterator[None]:
        """For work on their directories. They all run afterwards."""
        for node in nodes:
            node.halt()
        yield
        self.note_destruction()
        start(*nodes)

    def dulse(self, *words: str, limit_s: float = COMMAND_LIMIT_S) -> Outcome:
        """Runs an administrative command, and notes what the operator has given up by it."""
        masters = ",".join(node.master_address for node in self.speakers() or self.masters(self.lost))
        env = base_environment(self.root) | {"DULSE_CLUSTER_SECRET_FILE": str(self.secret)}
        env |= {"DULSE_MASTER": masters} if masters else {}
        try:
            done = attempt(os.environ["DULSE"], *words, env=env, limit_s=limit_s)
            outcome = Outcome(done.returncode, (done.stdout + done.stderr).strip())
        except subprocess.TimeoutExpired:
            outcome = Outcome(None, f"still running after {limit_s} s")
        with (self.logs / "commands.log").open("a") as log:
            print("$ dulse", *words, f"\n{outcome.output}\nexit code {outcome.code}", file=log)
        # A command that fails may have taken effect, unless it asks for consent.
        if outcome.code == 0 or (outcome.code != 2 and "--yes" not in outcome.output):
            self._note_command(words)
        if outcome.code == 0 and "--yes" in words and (lost := LOST_VOLUMES.search(outcome.output)):
            self._give_up_hand_copies({int(volume) for volume in lost[1].split(", ")})
        return outcome

    def _give_up_hand_copies(self, volumes: set[int]) -> None:
        """A command has named the loss of these volumes. It cannot know of files that no running server has opened."""
        for file, holders in self.ledger.holders(self.nodes).items():
            if file.volume in volumes and all((file.volume, node) in self.hand_copies for node in holders):
                file.is_destroyed = True
        self.ledger.write_off(volumes)

    def _note_command(self, words: tuple[str, ...]) -> None:
        if {"--yes", "--may-lose", "accept-copy"} & set(words):
            self.ledger.write_off()
        match words:
            case ("cluster", "forget", *rest):
                names = {it: {it, at, *self.last_addresses.get(it, ())} for it, at in self.roster.items()}
                self.roster = {server: at for server, at in self.roster.items() if not names[server] & set(rest)}
            case ("cluster", "accept-copy", address, *_):
                self._give_up_other_copies(address)
            case ("cluster", "set-replication", "000", *_):
                self.promised_replicas = 1
                for file in self.ledger.files:
                    file.replicas = 1
            case ("cluster", "recover", "--survivor", directory, *_):
                survivors = [node for node in self.nodes if Path(directory).is_relative_to(node.directory)]
                self.real_masters &= {node.master_inode() for node in survivors}

    def _give_up_other_copies(self, address: str) -> None:
        """The command has named the loss of what only they have."""
        for accepted in [node for node in self.volume_servers() if node.volume_address == address]:
            others = {node for node in self.nodes if node is not accepted and node.identity() == accepted.identity()}
            for file, holders in self.ledger.holders(self.nodes).items():
                file.is_destroyed = holders <= others
        self.ledger.write_off()

    def close(self) -> None:
        for node in self.nodes:
            node.halt(is_orderly=False)
