"""What GETs through gateways without a master cost the Raft leader, and whether an overload of them deposes it."""

from functools import partial
from pathlib import Path

from clients import S3Client, s3_connections
from results import KIB, Case, Round
from schedule import Schedule
from store import Store, process_cpu_seconds
from systems import LOOPBACK, DulseStore

from dulse_process import new_secret
from launcher import reserve_port
from s3_client import S3
from servers import get_json

LEADER_CASE, RAFT_CASE, OVERLOAD_CASE = (
    Case(workload, 3, "GET", KIB) for workload in ("gateways", "gateways-raft", "gateways-overload")
)
GATEWAYS = 2
OVERLOAD_CONNECTIONS = 1000
# The length of an overload, in rounds of --seconds.
OVERLOAD_ROUNDS = 20


class SeparateRoles(DulseStore):
    """Three masters, a volume server and the gateways, each in its own process. Only the leader's CPU is counted."""

    counts_only_raft = False

    def launch(self) -> None:
        self.secret = new_secret(self.directory / "cluster-secret")
        self.masters = [f"{LOOPBACK}:{reserve_port()}" for _ in range(self.servers)]
        self.master = self.masters[0]
        flags = [f"--peers={','.join(self.masters)}", "--default-replication=000"]
        for number, master in enumerate(self.masters):
            self._spawn("master", master, f"--dir={self.directory}/{number}", *flags)
        self.volume = f"{LOOPBACK}:{reserve_port()}"
        self.volumes = [self.volume]
        self._spawn("volume", self.volume, f"--dir={self.directory}/volumes", self._master_flag(), *self.FLAGS)

    def _master_flag(self) -> str:
        return f"--master={','.join(self.masters)}"

    def _spawn(self, role: str, address: str, *flags: str) -> None:
        self.spawn_role(role, [address] * 3, list(flags), self.secret)

    def form_cluster(self) -> None:
        self.wait("the volume server has joined", lambda: "fid" in get_json(self.master, "/dir/assign"))
        self.gateways = [f"{LOOPBACK}:{reserve_port()}" for _ in range(GATEWAYS)]
        for gateway in self.gateways:
            self._spawn("s3", gateway, self._master_flag())
        self.leader_pid = self.processes[self.masters.index(super().leader() or "")].pid

    def leader(self) -> str:
        """Changes with every election, even if the same master wins it."""
        return f"term {max(get_json(master, '/ui/status.json')['term'] for master in self.masters)}"

    def client(self) -> S3:
        self.s3_address = self.gateways[0]
        return Store.client(self)

    def cpu_seconds(self) -> float:
        if not self.counts_only_raft:
            return process_cpu_seconds(self.leader_pid)
        threads = Path(f"/proc/{self.leader_pid}/task").iterdir()
        raft = [thread for thread in threads if _read(thread / "comm") == "raft"]
        return sum(int(_read(thread / "schedstat").partition(" ")[0] or 0) for thread in raft) / 1e9


def _read(path: Path) -> str:
    """Empty if the thread has ended."""
    try:
        return path.read_text().strip()
    except FileNotFoundError, ProcessLookupError:
        return ""


def _read_objects(client: S3Client, case: Case, seconds: float) -> Round:
    store = client.store
    assert isinstance(store, SeparateRoles)
    if not client.written:
        client.run("PUT", seconds)
    store.counts_only_raft = case == RAFT_CASE
    is_overload = case == OVERLOAD_CASE
    client.connections = OVERLOAD_CONNECTIONS if is_overload else s3_connections(case.size_bytes)
    return client.run("GET", seconds * OVERLOAD_ROUNDS if is_overload else seconds)


def compare_gateways(schedule: Schedule) -> None:
    cases = [LEADER_CASE, RAFT_CASE, OVERLOAD_CASE]
    with schedule.deployed({"dulse": SeparateRoles, "before": SeparateRoles}, cases) as stores:
        clients = [S3Client(store, KIB, schedule.round_limit_bytes(len(stores))) for store in stores]
        for case in cases:
            schedule.take_turns({client.store: partial(_read_objects, client, case) for client in clients}, case)
