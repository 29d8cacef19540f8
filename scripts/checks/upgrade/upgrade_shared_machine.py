"""The upgrade of a cluster that has grown from one machine with two volume servers."""

from upgrade_procedure import Upgrade

from launcher import wait_until
from process import ScriptError

# The one beside the first server needs a port of its own.
VOLUME_PORT = 8081


class SharedMachineUpgrade(Upgrade):
    def start(self) -> None:
        self._grow_on_the_first_machine()
        self.cluster.start()
        super().settle()
        if not self.disks.on_one_machine():
            raise ScriptError("the old binary has left no volume on one machine, so this scenario does not apply to it")

    def settle(self) -> None:
        """The new binary need not call such a cluster healthy."""
        self.cluster.admin("cluster", "wait", f"--servers={len(self.volume_hosts())}")
        self.cluster.wait_until_whole()

    def _grow_on_the_first_machine(self) -> None:
        """The first machine restarts for a cluster, and raises its volumes before the others have started."""
        first, second = self.cluster.servers[0], self.cluster.add("volume", "v1")
        second.ip, second.volume_port = first.ip, VOLUME_PORT
        for_cluster = first.flags
        first.flags = [word for word in for_cluster if not word.startswith("--peers=")]
        for host in (first, second):
            host.launch()
        self.cluster.admin("cluster", "wait", "--healthy", "--servers=2")
        self.store_files(self.fid_api)
        first.stop()
        first.flags = for_cluster
        first.launch()
        wait_until("the volumes are raised", lambda: self.disks.on_one_machine() == sorted(self.disks.holders()))
        # Deployment.start starts all three.
        first.stop()
