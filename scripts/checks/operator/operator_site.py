"""The machines of one history, and what their operator knows from having set them up and mistreated them."""

import os
import re
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from operator_claims import Status, status_of
from operator_ledger import DiskLedger, File, Response
from operator_nodes import SET_ASIDE, Flags, Node, Role, base_environment, start

from isolation import set_host_names
from launcher import Process, attempt
from seeds import Violation

COMMAND_LIMIT_S = 60
LOST_VOLUMES = re.compile(r"; lost volumes? (\d+(?:, \d+)*)")
CONSENT_FLAGS = ("--yes", "--may-lose")
ROLLBACK_CODES = ("VOLUME_STALE", "REPLICA_SET_ASIDE")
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


def covered_by(names: Sequence[str], addresses: set[str]) -> set[str]:
    """The addresses that a command's arguments name, by themselves or by their machine."""
    return {address for address in addresses if address in names or address.partition(":")[0] in names}


class Site:
    def __init__(self, seed: int, root: Path, logs: Path) -> None:
        self.seed, self.root, self.logs, self.began = seed, root, logs, time.monotonic()
        self.secret = root / "cluster.secret"
        self.nodes: list[Node] = []
        # Nodes that are lost for good, with their directories.
        self.lost: list[Node] = []
        # Addresses at which a directory was destroyed. Only these may be forgotten while a node has them.
        self.lost_addresses: set[str] = set()
        self.undos: list[Undo] = []
        self.ledger = DiskLedger()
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
        # Since all was last in order, the operator has put old or copied files in place, or has agreed to a loss.
        self.has_gone_back = False
        self.repair_rate = "100MB"
        # How often the rarer situations were reached.
        self.counts = Counter[str]()
        self.promised_replicas = 1
        # The number of racks that each file must be in.
        self.promised_racks = 1
        self.has_racks = False
        # Whether servers advertise names, which resolve through the namespace's hosts file.
        self.has_names = False
        # Further environment variables of the commands.
        self.command_variables: dict[str, str] = {}
        self._machines = self._names = 0

    def note(self, text: str) -> None:
        self.journal.append(f"{time.monotonic() - self.began:5.1f} s {self.step:3}  {text}")
        self.log("steps.txt", text)

    def log(self, name: str, text: str) -> None:
        """With the time in UTC too, as in the servers' logs."""
        with (self.logs / name).open("a") as log:
            now = f"{datetime.now(UTC):%H:%M:%S.%f}"[:-3]
            print(f"{now} {time.monotonic() - self.began:5.1f} s {self.step:3}  {text}", file=log)

    def new_machine(self) -> str:
        self._machines += 1
        return f"127.0.1.{self._machines}"

    def add(self, role: Role, flags: Flags) -> Node:
        self._names += 1
        flags = flags | {"cluster-secret-file": str(self.secret)}
        self.nodes.append(Node(f"{role}{self._names}", role, flags, self.repair_rate, self.root, self.logs))
        return self.nodes[-1]

    def add_volume_server(self, beside: Node | None = None) -> Node:
        flags = {"master": ",".join(node.intended_host for node in self.masters(self.lost))}
        if beside is None:
            return self.add("volume", flags | {"ip": self.new_machine()})
        address = {name: value for name, value in beside.intended.items() if name == "ip"}
        return self.add("volume", flags | address | {"port": str(8080 + self._names)})

    def locate(self, node: Node, random: Random) -> None:
        """Gives a node that has not run yet a name and a rack, if the site has those."""
        if self.has_names:
            node.reconfigure({"bind": node.intended.pop("ip"), "advertise": f"{node}.test"})
            self.publish_names()
        if self.has_racks:
            racks = sorted({other.rack for other in self.nodes} - {""})
            may_share = 1 < self.promised_racks <= len(racks)
            node.reconfigure({"rack": random.choice([f"rack-of-{node}", *(racks if may_share else [])])})

    def publish_names(self) -> None:
        """Makes each name resolve to its server's present address."""
        named = [node for node in self.nodes if "bind" in node.flags]
        set_host_names(self.root.parent, {node.advertised_host: node.machine for node in named})

    def has_room(self, servers: Collection[Node]) -> bool:
        """Whether these volume servers suffice for all replicas of a file."""
        return len(servers) >= self.promised_replicas and len({node.rack for node in servers}) >= self.promised_racks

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
        statuses = {node: status for node in self.speakers() if (status := status_of(node.master_address))}
        if not self.has_gone_back:
            self._require_no_alarm(statuses)
        return statuses

    def _require_no_alarm(self, statuses: dict[Node, Status]) -> None:
        """Unlike other claims, these may not be made even for a moment."""
        alarms = [str(it) for status in statuses.values() for it in status.findings if it.code in ROLLBACK_CODES]
        alarms += [f"{node} has set {path.name} aside" for node in self.nodes for path in node.set_aside()]
        if alarms:
            raise Violation("false-alarm", f"nothing was rolled back or given up, but {alarms[0]}")

    def upload(self, master: Node) -> Response:
        if all(node.flags.get("default-replication") == "000" for node in self.masters()):
            self.promised_replicas = 1
        return self.ledger.submit(master.master_address, self.promised_replicas)

    def note_health(self, statuses: dict[Node, Status]) -> None:
        """All masters are healthy, and the oracle agrees: from now on they answer for what they have."""
        self.real_masters = {inode for node in statuses if (inode := node.master_inode())}
        self.promised_replicas = max(self.promised_replicas, *(it.default_replicas for it in statuses.values()))
        connected = {address for status in statuses.values() for address in status.connected}
        self.roster = {server: address for server, address in self.roster.items() if not self.is_replaced(server)}
        for node in self.volume_servers():
            identity = node.identity()
            is_staying = identity and identity.server not in self.draining and not node.is_draining
            if identity and is_staying and node.is_awake and node.volume_address in connected:
                self.roster[identity.server] = node.volume_address

    def is_replaced(self, server: str) -> bool:
        """Whether another directory runs where a server of the roster was. The masters may then forget that server."""
        addresses = {self.roster[server], *self.last_addresses.get(server, ())}
        awake = {node: it.server for node in self.volume_servers() if node.is_awake and (it := node.identity())}
        return server not in awake.values() and any(node.volume_address in addresses for node in awake)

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
        self.has_gone_back = True
        for file in self.ledger.files:
            file.is_marked = False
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
        self.ledger.require_conservation(self.nodes)
        self.erase(node, node.directory)
        self.nodes.remove(node)
        self.undos = [undo for undo in self.undos if node not in undo.nodes]
        self.note_destruction()

    @contextmanager
    def stopped(self, *nodes: Node) -> Iterator[None]:
        """For work on their directories. They all run afterwards."""
        for node in nodes:
            node.halt()
        self.ledger.require_conservation(self.nodes)
        yield
        self.note_destruction()
        start(*nodes)

    def dulse(self, *words: str, limit_s: float = COMMAND_LIMIT_S) -> Outcome:
        """Runs an administrative command, and notes what the operator has given up by it."""
        at_stake = self.discarded_by(words)
        try:
            done = attempt(os.environ["DULSE"], *words, env=self._command_environment(), limit_s=limit_s)
            outcome = Outcome(done.returncode, (done.stdout + done.stderr).strip())
        except subprocess.TimeoutExpired:
            outcome = Outcome(None, f"still running after {limit_s} s")
        with (self.logs / "commands.log").open("a") as log:
            print("$ dulse", *words, f"\n{outcome.output}\nexit code {outcome.code}", file=log)
        # A command that fails may have taken effect, unless it asks for consent.
        if outcome.code == 0 or (outcome.code != 2 and not any(flag in outcome.output for flag in CONSENT_FLAGS)):
            # A monitor runs commands from its own thread, which must not write to the ledger.
            if at_stake:
                self.ledger.drop(at_stake)
            self._note_command(words)
        if outcome.code == 0 and "--yes" in words and (lost := LOST_VOLUMES.search(outcome.output)):
            self.ledger.give_up(file for file in self.ledger.files if str(file.volume) in lost[1].split(", "))
        return outcome

    @contextmanager
    def running(self, *words: str) -> Iterator[Callable[[], bool]]:
        """Runs a command that gives up nothing, until the context is left. Yields whether it has ended by itself."""
        command = Process(self.logs / "commands.log", [os.environ["DULSE"], *words], self._command_environment())
        with command.log_path.open("a") as log:
            print("$ dulse", *words, "&", file=log)
        command.launch()
        try:
            yield lambda: command.exit_code is not None
        finally:
            command.kill9()

    def _command_environment(self) -> dict[str, str]:
        masters = ",".join(node.master_address for node in self.speakers() or self.masters(self.lost))
        env = base_environment(self.root) | {"DULSE_CLUSTER_SECRET_FILE": str(self.secret)} | self.command_variables
        return env | ({"DULSE_MASTER": masters} if masters else {})

    def discarded_by(self, words: Sequence[str]) -> set[File]:
        """The files whose last copy a command asks to discard."""
        match words:
            case ("volume", "repair", volume, "--from", replica, *_):
                remaining = self._directories_of(replica)
            case ("volume", "repair", volume, "--discard", replica, *_):
                remaining = {directory for node in self.nodes for directory in node.disks + node.set_aside()}
                remaining -= self._directories_of(replica)
            case _:
                return set()
        lost = self.ledger.kept(self.nodes) - self.ledger.stored_in(remaining)
        return {file for file in lost if file.volume == int(volume)}

    def _directories_of(self, replica: str) -> set[Path]:
        """Of HOST:PORT, or of HOST:PORT/NAME if the replica is set aside."""
        address, _, name = replica.partition("/")
        disks = [disk for node in self.volume_servers() if node.volume_address == address for disk in node.disks]
        return {disk / SET_ASIDE / name if name else disk for disk in disks}

    def _note_command(self, words: tuple[str, ...]) -> None:
        if {*CONSENT_FLAGS, "accept-copy"} & set(words):
            self.has_gone_back = True
            self.ledger.write_off()
        match words:
            case ("cluster", "forget", *rest):
                names = {it: {it, at, *self.last_addresses.get(it, ())} for it, at in self.roster.items()}
                self.roster = {it: at for it, at in self.roster.items() if not covered_by(rest, names[it])}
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
        """The command has named the loss of what the accepted files lack."""
        for accepted in [node for node in self.volume_servers() if node.volume_address == address]:
            others = {node for node in self.nodes if node is not accepted and node.identity() == accepted.identity()}
            holders, volumes = self.ledger.holders(self.nodes), accepted.volumes()
            self.ledger.drop({file for file in holders if holders[file] and holders[file] <= others})
            self.ledger.give_up(file for file in holders if file.volume in volumes and accepted not in holders[file])

    def close(self) -> None:
        for node in self.nodes:
            node.halt(is_orderly=False)
