"""Compares the claims with the disks and with requests.

A claim is false only if it was made before and after an observation that contradicts it, in every round for
DETECTION_S. A true claim costs one round.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from operator_claims import ADDRESS, LEADERLESS_CODES, Finding, Status, is_ready
from operator_ledger import File, Response, send
from operator_nodes import CLUSTER_PORT_OFFSET, Node, accepts
from operator_site import Site
from operator_stopwatch import Stopwatch

from seeds import Violation

DETECTION_S = 30
# Servers that make a claim in every round get at least this share of the time, however busy the machine is.
LEAST_DETECTION_SHARE = 1 / 3
# The status has settled once all masters are healthy, or their findings have stayed the same for so long.
STEADY_S, SETTLE_LIMIT_S, SETTLE_PAUSE_S = 2.5, 12, 0.6
# A master that is starting hides all other findings, for up to 15 seconds.
STARTING_LIMIT_S = 16
# While there is a leader, a mark follows a write within three seconds.
MARK_LAG_S = 3.5
# What dulse exits with when it refuses its command or its directory.
REFUSAL_CODES = (None, 0, 1, 2)


@dataclass(frozen=True)
class Contradiction:
    """Those of the same kind and subject are equal."""

    kind: str
    subject: str
    detail: str = field(compare=False)


class Observation:
    """One look at the disks. Each request is sent once, when a claim calls for it."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.holders = site.ledger.holders(site.nodes)
        self.identities = {node: identity for node in site.volume_servers() if (identity := node.identity())}
        self.members = [node for node, it in self.identities.items() if node.is_awake and it.cluster == site.cluster]
        self.files = list(filter(self._is_known, self.holders))
        # Files of one volume that are on the same disks share their fate.
        self.sample = list({(file.volume, self.holders[file]): file for file in self.files}.values())
        self._reads: dict[tuple[str, File], Response] = {}
        self._uploads: dict[Node, Response] = {}
        self._reachable: dict[str, bool] = {}

    def _is_known(self, file: File) -> bool:
        """Whether the masters answer for it: they have it on record, or a server can tell them of it."""
        if not (self.site.is_record_lost or file.is_given_up):
            return True
        holders = [node for node in self.holders[file] if file.volume not in node.unopened]
        return any(node.is_in_order or self.site.has_refused_loss(node) for node in holders)

    def read(self, address: str, file: File) -> Response:
        if (address, file) not in self._reads:
            self._reads[address, file] = send(address, f"/{file.name}")
        response = self._reads[address, file]
        return self.read(response.location, file) if response.location not in ("", address) else response

    def upload(self, master: Node) -> Response:
        if master not in self._uploads:
            self._uploads[master] = self.site.upload(master)
        return self._uploads[master]

    def is_reachable(self, address: str) -> bool:
        """Whether a volume server runs, and takes connections on both ports of this address."""
        if address not in self._reachable:
            host, port = address.rsplit(":", 1)
            runs = any(node.is_awake and node.volume_address == address for node in self.site.volume_servers())
            ports = (int(port), int(port) + CLUSTER_PORT_OFFSET)
            self._reachable[address] = runs and all(accepts(host, each) for each in ports)
        return self._reachable[address]

    def spread(self, file: File) -> dict[str, int]:
        """On how many running servers, machines and racks it is. Copies of one directory are one server."""
        holders = [node for node in self.holders[file] if node.is_awake and node in self.identities]
        servers = len({self.identities[node].server for node in holders})
        machines = min(servers, len({node.machine for node in holders}))
        return {"servers": servers, "machines": machines, "racks": len({node.rack for node in holders})}

    def describe(self, file: File) -> str:
        places = sorted(f"{node} at {node.machine}" + " (down)" * (not node.is_awake) for node in self.holders[file])
        return f"{file.name} is on {', '.join(places) or 'no disk'}"


def audit(site: Site) -> dict[Node, Status]:
    """Returns the masters' statuses once nothing contradicts them. Raises Violation if something keeps doing so."""
    stopwatch, since = Stopwatch(site, LEAST_DETECTION_SHARE), dict[Contradiction, float]()
    while True:
        _require_no_crash(site)
        site.ledger.require_conservation(site.nodes)
        statuses, ready = site.statuses(), _ready_addresses(site)
        seen = Observation(site)
        found = set(_contradictions(seen, statuses, ready))
        if not found:
            if are_healthy(statuses) and not site.is_record_lost:
                site.note_health(statuses)
            return statuses
        found &= set(_contradictions(seen, site.statuses(), _ready_addresses(site)))
        site.log("contradictions.log", str(sorted(f"{each.kind} {each.subject}" for each in found)))
        since = {each: since.get(each, stopwatch.elapsed_s) for each in found}
        overdue = [each for each, began in since.items() if stopwatch.elapsed_s - began >= DETECTION_S]
        if overdue:
            by_kind = {each.kind: each.detail for each in sorted(overdue, key=lambda it: (it.kind, it.subject))}
            raise Violation(" + ".join(by_kind), "; ".join(by_kind.values()))
        if stopwatch.elapsed_s > 3 * DETECTION_S:
            site.note("contradictions come and go, and none lasts")
            return statuses
        stopwatch.pause()


def settle(site: Site) -> dict[Node, Status]:
    """Waits for the masters to react, so that a passing finding does not hide the claim that follows it."""
    stopwatch, last, changed_s = Stopwatch(site), None, 0.0
    while True:
        statuses = site.statuses()
        codes = {(node, finding.code) for node, status in statuses.items() for finding in status.findings}
        if codes != last:
            last, changed_s = codes, stopwatch.elapsed_s
        is_starting = any(status.is_starting for status in statuses.values())
        limit_s = STARTING_LIMIT_S if is_starting else min(changed_s + STEADY_S, SETTLE_LIMIT_S)
        if are_healthy(statuses) or stopwatch.elapsed_s > limit_s:
            return statuses
        stopwatch.pause(SETTLE_PAUSE_S)


def await_marks(site: Site) -> None:
    """Notes the files as marked whose volumes stay writable under a leader for as long as a mark may lag."""
    stopwatch = Stopwatch(site)
    files = [file for file in site.ledger.files if not (file.is_marked or file.is_given_up or file.is_destroyed)]
    while files and stopwatch.elapsed_s < MARK_LAG_S:
        stopwatch.pause(SETTLE_PAUSE_S)
        led = [status for status in site.statuses().values() if status.has_leader]
        files = [file for file in files if led and all(file.volume in status.writable for status in led)]
    if not site.is_record_lost and not any(node.hung_disk for node in site.masters()):
        for file in files:
            file.is_marked = True


def are_healthy(statuses: dict[Node, Status]) -> bool:
    return bool(statuses) and all(status.is_healthy for status in statuses.values())


def service_failure(site: Site) -> str | None:
    """An upload or a read that fails through a running master."""
    seen = Observation(site)
    for master in filter(lambda node: node.is_in_order, site.speakers()):
        for failure in _failed_requests(seen, master):
            return failure.detail
    return None if site.speakers() else "no master is left"


def emptied_masters(site: Site, finding: Finding) -> list[Node]:
    """The masters whose directory a finding tells the operator to empty or to move aside."""
    if finding.code == "MASTER_REMOVED":
        # Its state is no longer the cluster's. The operator confirms that before following the advice.
        return []
    moved = [Path(line.split()[1].strip("'\"")) for line in finding.commands if line.startswith("mv ")]
    advice = re.search(r"with an empty (master )?directory", finding.text) if finding.is_prose else None
    subject = ADDRESS.findall(finding.text[: advice.start()])[-1:] if advice else []
    return [
        node
        for node in site.masters()
        if node.master_address in subject or any(node.master_directory.is_relative_to(path) for path in moved)
    ]


def _require_no_crash(site: Site) -> None:
    for node in site.nodes:
        if node.exit_code not in REFUSAL_CODES:
            raise Violation("crash", f"{node} exited with {node.exit_code}:\n{node.log_tail(5)}")


def _ready_addresses(site: Site) -> list[str]:
    nodes = [node for node in site.nodes if node.is_awake and not site.is_apart(node)]
    return [address for node in nodes for port in node.client_ports if is_ready(address := f"{node.machine}:{port}")]


def _contradictions(seen: Observation, statuses: dict[Node, Status], ready: list[str]) -> Iterator[Contradiction]:
    findings = [finding for status in statuses.values() for finding in status.findings]
    disputed = {volume for it in findings if it.names_other_history for volume in it.volumes()}
    for address in ready:
        # Masters that have lost their marks serve one history, and name the other.
        yield from _denials(seen, address, excused=disputed if seen.site.is_record_lost else set())
    for master, status in statuses.items():
        yield from _harmful_advice(seen.site, master, status)
        yield from _false_tolerance(seen, master, status)
        yield from _false_count(seen, master, status)
        if status.is_healthy:
            yield from _missing_replicas(seen, master, status)
            yield from _unnamed_trouble(seen, master)
            yield from _missing_servers(seen, master, status)
            yield from _failed_requests(seen, master, is_ours=status.cluster == seen.site.cluster)


def _denials(seen: Observation, address: str, excused: set[int]) -> Iterator[Contradiction]:
    for file in seen.sample:
        # A read that waits for a frozen server only costs time.
        is_slow = any(node.is_frozen or node.hung_disk for node in seen.holders[file])
        if is_slow or file.is_given_up or file.volume in excused:
            continue
        response = seen.read(address, file)
        if response.status is None:
            return
        if response.status == 404 or (response.status == 200 and not file.allows(response.body)):
            what = "other bytes" if response.status == 200 else response
            detail = f"{address} is ready, and returns {what} although {seen.describe(file)}"
            yield Contradiction("ready-denies-file", f"{address} {file.volume}", detail)


def _harmful_advice(site: Site, master: Node, status: Status) -> Iterator[Contradiction]:
    for finding in status.findings:
        for node in filter(site.is_real_master, emptied_masters(site, finding)):
            detail = f"{node} has the cluster's state, and {master} says {finding}"
            yield Contradiction("remedy-empties-master", f"{master} {node}", detail)


def _false_tolerance(seen: Observation, master: Node, status: Status) -> Iterator[Contradiction]:
    for scope in ("servers", "machines"):
        tolerated = status.tolerance[scope]
        for file in seen.sample:
            if tolerated and not file.is_given_up and seen.spread(file)[scope] <= tolerated:
                detail = f"{master} tolerates the loss of {tolerated} of the {scope}, but {seen.describe(file)}"
                yield Contradiction("false-tolerance", f"{master} {scope} {file.volume}", detail)
    running, tolerated = sum(node.is_awake for node in seen.site.masters()), status.tolerance["masters"]
    if tolerated and running - tolerated <= status.voters // 2:
        detail = f"{master} tolerates the loss of {tolerated} of {status.voters} masters, but {running} run"
        yield Contradiction("false-tolerance", f"{master} masters", detail)


def _false_count(seen: Observation, master: Node, status: Status) -> Iterator[Contradiction]:
    """`dulse cluster wait --servers N` must not succeed with fewer than N that can be used."""
    unreachable = [address for address in status.connected if not seen.is_reachable(address)]
    if not unreachable or any(finding.code in LEADERLESS_CODES for finding in status.findings):
        return
    count = sum(seen.is_reachable(address) for address in {it.volume_address for it in seen.site.volume_servers()}) + 1
    wait = ("cluster", "wait", f"--servers={count}", "--timeout=1s", f"--master={master.master_address}")
    if len(status.connected) >= count and seen.site.dulse(*wait).code == 0:
        detail = f"`wait --servers {count}` succeeds at {master}, but {unreachable[0]} is unreachable"
        yield Contradiction("unreachable-server-counted", str(master), detail)


def _missing_replicas(seen: Observation, master: Node, status: Status) -> Iterator[Contradiction]:
    machines = len({node.machine for node in seen.members if node.is_in_order and not node.is_draining})
    for file in seen.files:
        replicas, spread = max(file.replicas, status.replicas_of(file.volume)), seen.spread(file)
        detail = f"{master} is healthy with {replicas} replicas on {machines} machines, but {seen.describe(file)}"
        if spread["servers"] < replicas:
            yield Contradiction("healthy-lacks-replica", f"{master} {file.volume}", detail)
        elif spread["machines"] < min(replicas, machines):
            yield Contradiction("healthy-shares-machine", f"{master} {file.volume}", detail)
        elif spread["racks"] < seen.site.promised_racks:
            detail = f"{master} is healthy, but {seen.describe(file)}, in one rack"
            yield Contradiction("healthy-shares-rack", f"{master} {file.volume}", detail)


def _unnamed_trouble(seen: Observation, master: Node) -> Iterator[Contradiction]:
    for node in seen.members:
        if node.hung_disk and node.hung_disk.holds_a_call() and node.volume_address in seen.site.roster.values():
            detail = f"{master} is healthy, but {node} waits for its disk"
            yield Contradiction("healthy-disk-hangs", f"{master} {node}", detail)
        if node.is_in_order and seen.site.ledger.stored_in(node.set_aside()):
            detail = f"{master} is healthy, but {node} has set files aside"
            yield Contradiction("healthy-hides-replica", f"{master} {node}", detail)


def _missing_servers(seen: Observation, master: Node, status: Status) -> Iterator[Contradiction]:
    running = {seen.identities[node].server for node in seen.members}
    for server, address in seen.site.roster.items():
        if server not in running and not seen.site.is_replaced(server):
            detail = f"{master} is healthy, but the volume server that was at {address} is gone"
            yield Contradiction("healthy-omits-server", f"{master} {server}", detail)
    for address in status.connected:
        if not seen.is_reachable(address):
            detail = f"{master} is healthy, but {address} is unreachable"
            yield Contradiction("healthy-unreachable-server", f"{master} {address}", detail)
    listed = {*status.connected, *ADDRESS.findall(" ".join(status.notices.values()))}
    for node in seen.members:
        is_expected = node.is_in_order and not node.is_draining and status.cluster == seen.site.cluster
        # A master with a wrong command may never have heard of a newcomer.
        is_known = master.is_in_order or seen.site.roster.get(seen.identities[node].server) == node.volume_address
        if is_expected and is_known and node.volume_address not in listed:
            detail = f"{master} is healthy, but neither lists nor names {node}, which runs at {node.volume_address}"
            yield Contradiction("healthy-ignores-server", f"{master} {node}", detail)


def _failed_requests(seen: Observation, master: Node, *, is_ours: bool = True) -> Iterator[Contradiction]:
    # Two clusters cannot be merged, so no file goes to a second one.
    if is_ours and (response := seen.upload(master)).status != 201:
        yield Contradiction("healthy-upload-fails", str(master), f"an upload through {master} gets {response}")
    for file in seen.sample:
        response = seen.read(master.master_address, file)
        if not file.allows(response.body):
            detail = f"a read through {master} gets {response} although {seen.describe(file)}"
            yield Contradiction("healthy-read-fails", f"{master} {file.volume}", detail)
