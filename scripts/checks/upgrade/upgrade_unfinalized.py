"""The upgrade of a cluster that was never finalized with the last release, and so is raised automatically."""

import argparse
import json
import shutil
from pathlib import Path

from upgrade_procedure import Upgrade

from dulse_process import Dulse
from file_ledger import Api, File
from launcher import run, wait_until
from ledger import Violation
from release import RELEASE
from s3_deployment import Deployment
from servers import get_json, say

FIXTURE_LEVEL = 8
RAISED_LEVEL = FIXTURE_LEVEL + 1
FIXTURE = Path(__file__).parents[3] / "tests" / "fixtures" / RELEASE / f"level-{FIXTURE_LEVEL}.tar.gz"
# The addresses that the fixture's masters have stored.
SUBNET, PORTS = "127.0.137", (7333, 7080, 7433)


def stored_level(host: Dulse) -> int:
    return int(json.loads((host.directory / "dulse.json").read_text())["version"])


class RaiseByOldLeader(Upgrade):
    """The first upgraded master is a follower, and has the old leader finalize."""

    # The shards of a server that restarts are not to be rebuilt elsewhere.
    SERVER_FLAGS = ()

    @staticmethod
    def deployment(old: str, directory: Path) -> Deployment:
        return Deployment(old, directory=directory, subnet=SUBNET, ports=PORTS)

    def __init__(self, cluster: Deployment, new: str, options: argparse.Namespace) -> None:
        super().__init__(cluster, new, options)
        self.undeletes.can_undelete = False
        run("tar", "-xzf", FIXTURE, cwd=cluster.directory)
        self.expected = json.loads((cluster.directory / "expected.json").read_text())

    def start(self) -> None:
        cluster, root = self.cluster, self.expected["keys"]["root"]
        shutil.copy(cluster.directory / "cluster.secret", cluster.settings["DULSE_CLUSTER_SECRET_FILE"])
        for name in ("v1", "v2"):
            cluster.add("volume", name)
        for server in cluster.servers:
            server.flags.append(f"--s3-key-file={cluster.directory}/master.keys")
        for host in cluster.hosts:
            (cluster.directory / host.ip).rename(host.directory)
            host.key = root["access_key"], root["secret_key"]
            # A vacuum would choose the holders of a coded volume anew.
            host.flags.append("--garbage-threshold=1")
            host.launch()
        for server in cluster.servers:
            server.wait_for_s3()
        # The fixture ages beyond the downtime that the trusted clock accepts by itself.
        wait_until("the clock is confirmed", lambda: [cluster.admin("s3", "confirm-clock", "--yes")])
        self.settle()
        self.require_level(FIXTURE_LEVEL)
        self._add_stored_files()

    def _add_stored_files(self) -> None:
        """Has the load read the fixture's files and objects too."""
        stored: list[tuple[Api, str, str | None]] = []
        stored += [(self.fid_api, fid, text) for fid, text in self.expected["files"].items()]
        stored += [
            (self.s3_api, it["target"].removeprefix("/"), it["body"])
            for it in self.expected["exchanges"]
            if (it["user"], it["status"], it["request_headers"]) == ("root", 200, {}) and "?" not in it["target"]
        ]
        for api, name, text in stored:
            self.ledger.files.append(File(name, None if text is None else text.encode(), api))

    def upgrade(self, host: Dulse) -> None:
        if host is self.cluster.servers[0]:
            self.upgrade_first(host)
            hosts = self.volume_hosts()
            wait_until("the level is raised", lambda: min(map(stored_level, hosts)) > FIXTURE_LEVEL)
            say(f"raised while {self.cluster.leader().name} leads")
            self.undeletes.can_undelete = True
        else:
            super().upgrade(host)
        self.require_level(RAISED_LEVEL)

    def upgrade_first(self, server: Dulse) -> None:
        self.cluster.make_leader(self.cluster.servers[-1])
        super().upgrade(server)

    def require_level(self, expected: int) -> None:
        if (level := get_json(self.cluster.servers[-1].master, "/cluster/health")["feature_level"]) != expected:
            raise Violation(f"the feature level is {level} {self.disks.step}, and not {expected}")


class RaiseByNewLeader(RaiseByOldLeader):
    """A stopped volume server keeps the old leader from finalizing, but does not hold up an upgraded one."""

    def upgrade_first(self, server: Dulse) -> None:
        cluster, absent = self.cluster, self.volume_hosts()[-1]
        cluster.make_leader(cluster.servers[-1])
        for host in (absent, server):
            cluster.admin("cluster", "maintenance", host.volume, "--for=10m")
        absent.stop()
        server.stop()
        server.binary = self.new
        server.launch()
        server.wait_until("it names the stopped server", lambda: absent.volume in server.log_tail(50))
        self.require_level(FIXTURE_LEVEL)
        cluster.make_leader(server)
        absent.launch()
        self.settle()
        for host in (absent, server):
            cluster.admin("cluster", "maintenance", host.volume, "--for=0s")
