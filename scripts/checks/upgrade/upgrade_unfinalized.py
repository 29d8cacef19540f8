"""The upgrade of a cluster that was never finalized with the last release, and so is raised automatically."""

from upgrade_procedure import Upgrade

from dulse_process import Dulse
from file_ledger import Violation
from launcher import wait_until
from release import build_release
from servers import get_json, say

# 0.3.0, and its feature level.
FOUNDER, FOUNDER_LEVEL = "43702c69", 7
RAISED_LEVEL = FOUNDER_LEVEL + 1


class RaiseByOldLeader(Upgrade):
    """The first upgraded master is a follower, and has the old leader finalize."""

    def start(self) -> None:
        cluster = self.cluster
        founder = self.options.founder or build_release(FOUNDER, optimized=False)
        for server in cluster.servers:
            server.binary = founder
        super().start()
        self.store_files(self.fid_api)
        for server in cluster.servers:
            server.binary = cluster.first_binary
            self.restart(server)
        self.require_level(FOUNDER_LEVEL)

    def upgrade(self, host: Dulse) -> None:
        if host is self.cluster.servers[0]:
            self.upgrade_first(host)
            wait_until("the level is raised", lambda: self.level() > FOUNDER_LEVEL)
            say(f"raised while {self.cluster.leader().name} leads")
        else:
            super().upgrade(host)
        self.require_level(RAISED_LEVEL)

    def upgrade_first(self, server: Dulse) -> None:
        self.cluster.make_leader(self.cluster.servers[-1])
        super().upgrade(server)

    def level(self) -> int:
        return int(get_json(self.cluster.servers[-1].master, "/cluster/health")["feature_level"])

    def require_level(self, expected: int) -> None:
        if (level := self.level()) != expected:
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
        self.require_level(FOUNDER_LEVEL)
        cluster.make_leader(server)
        absent.launch()
        self.settle()
        for host in (absent, server):
            cluster.admin("cluster", "maintenance", host.volume, "--for=0s")
