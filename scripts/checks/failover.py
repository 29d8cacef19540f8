"""Measures the failover after the leader of three masters is killed, paused, stopped or partitioned.

    scripts/check failover [--kills 100] [--pauses 20] [--restarts 6] [--transfers 20] [--partitions 5]
                           [--slow-kills 0] [--dir DIR]

Under clients that ask for fids, the leader is killed with -9, paused for five seconds, stopped in an orderly way, told
to hand over, or partitioned in each direction. Prints the time to the next fid. Exit 1 if a fid was handed out twice,
a deposed leader handed one out, a client got none, or healing a partition changed the leader. Partitions need root and
iproute2; --partitions 0 leaves them out. With --slow-kills, the leader is killed while every sync of the other masters
takes 600 ms, which is more than their election timeout. That needs strace.

Keys grow from leader to leader, because every leader hands out what was granted to it alone. So a fid
with a lower key than the successor's first tells that the deposed leader handed it out.

During partitions each client asks one master and no other: what the leader's client gets once the cut is
made, the old leader gave.
"""

import argparse
import contextlib
import os
import random
import signal
import statistics
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from cluster import AssignClient, Cluster, Node  # noqa: E402
from costs import record_cost  # noqa: E402
from namespaces import Network  # noqa: E402
from servers import ScriptError, get_json, say  # noqa: E402

CLIENTS = 6
PAUSE_S = 5
SLOW_SYNC_MS = 600
MASTERS = ["m1", "m2", "m3"]
VOLUME_SERVERS = ["v1", "v2", "v3"]
CLIENT = "client"
CUT_S, QUIET_S = 4, 3
# A leader that serves for so long without a majority has not stepped down.
STOP_LIMIT_MS = 2000


def main():
    options = parse()
    say(f"seed {options.seed}")
    random.seed(options.seed)
    findings = ProcessFaults(Cluster(os.environ["DULSE"], options.dir)).play(options)
    if options.partitions:
        with contextlib.closing(Network()) as network:
            cluster = NamespacedCluster(network, os.environ["DULSE"], options.dir)
            network.enter(CLIENT)
            findings += Partitions(network, cluster).play(options)
    sys.exit(1 if findings else 0)


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=100)
    parser.add_argument("--pauses", type=int, default=20)
    parser.add_argument("--restarts", type=int, default=6)
    parser.add_argument("--transfers", type=int, default=20)
    parser.add_argument("--partitions", type=int, default=5)
    parser.add_argument("--slow-kills", type=int, default=0)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--dir", default=os.environ.get("SCRATCH", "."))
    return parser.parse_args()


@contextlib.contextmanager
def slow_syncs(nodes):
    command = ["strace", "--follow-forks", "--output=/dev/null", "--trace=fsync,fdatasync"]
    command += [f"--inject=fsync,fdatasync:delay_exit={SLOW_SYNC_MS}ms"]
    command += [f"--attach={node.process.pid}" for node in nodes]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            for _ in nodes:
                if "attached" not in (line := strace.stderr.readline()):
                    raise ScriptError(f"cannot slow down the syncs: {line}")
            yield
        finally:
            strace.kill()


class Run:
    """The clients, and what was found so far."""

    def __init__(self, cluster, clients):
        self.cluster, self.clients, self.findings = cluster, clients, []

    def play(self, options):
        """Returns the findings."""
        try:
            self.cluster.start()
            for client in self.clients:
                client.start()
            self.faults(options)
            self.finish()
        finally:
            self.cluster.kill_all()
        return self.findings

    def find(self, text):
        say(f"FINDING: {text}")
        self.findings.append(text)

    def settle(self):
        self.cluster.wait_until_whole()
        time.sleep(random.uniform(0.1, 0.6))

    def all_assigned(self):
        return [a for client in self.clients for a in list(client.assigned)]

    def judge(self, what, times):
        if not times:
            return
        median, worst = statistics.median(times), max(times)
        print(f"{what}: {len(times)} times, next fid after {median:.0f} ms (median), {worst:.0f} ms (worst)", flush=True)
        record_cost(f"{what}: median, ms", median)
        record_cost(f"{what}: worst, ms", worst)

    def finish(self):
        for client in self.clients:
            client.stopping.set()
        for client in self.clients:
            client.join()
        assigned = self.all_assigned()
        twice = len(assigned) - len({a.key for a in assigned})
        print(f"{len(assigned)} fids, {twice} twice", flush=True)
        if twice:
            self.find(f"{twice} keys were handed out twice")


class ProcessFaults(Run):
    """Clients try all masters, so each of their requests must get a fid."""

    def __init__(self, cluster):
        super().__init__(cluster, [AssignClient(cluster, n) for n in range(CLIENTS)])

    def faults(self, options):
        self.kills(options.kills)
        self.pauses(options.pauses)
        self.restarts(options.restarts)
        self.transfers(options.transfers)
        self.slow_kills(options.slow_kills)

    def assigned_after(self, moment):
        """The first fid that a client had asked for after `moment`, once there is one."""

        def probe():
            later = [a for client in self.clients for a in client.assigned[-50:] if a.asked >= moment]
            return min(later, key=lambda a: a.got, default=None)

        return self.cluster.wait_until("a fid after the leader is gone", probe, limit_s=30)

    def kills(self, count):
        times = []
        for _ in range(count):
            self.settle()
            leader = self.cluster.wait_for_leader()
            moment = time.monotonic()
            leader.kill9()
            times.append(1000 * (self.assigned_after(moment).got - moment))
            leader.launch()
        self.judge("kill -9 of the leader", times)

    def slow_kills(self, count):
        times = []
        for _ in range(count):
            self.settle()
            leader = self.cluster.wait_for_leader()
            with slow_syncs([master for master in self.cluster.masters if master is not leader]):
                moment = time.monotonic()
                leader.kill9()
                times.append(1000 * (self.assigned_after(moment).got - moment))
            leader.launch()
        self.judge(f"kill -9 of the leader, with syncs of {SLOW_SYNC_MS} ms", times)

    def spread_clients(self):
        """Clients leave each paused master. If all were on the next one, a pause would measure their own timeout."""
        for number, client in enumerate(self.clients[:CLIENTS]):

            def has_moved(client=client, master=number % len(client.addresses)):
                client.preferred = master
                return bool(client.assigned) and client.assigned[-1].master == client.addresses[master]

            self.cluster.wait_until("a client on its own master", has_moved, limit_s=30)

    def pauses(self, count):
        times = []
        for _ in range(count):
            self.settle()
            self.spread_clients()
            leader = self.cluster.wait_for_leader()
            moment = time.monotonic()
            leader.signal(signal.SIGSTOP)
            first = self.assigned_after(moment)
            times.append(1000 * (first.got - moment))
            time.sleep(max(0, moment + PAUSE_S - time.monotonic()))
            successors = [a.key for a in self.all_assigned() if moment <= a.asked and a.got < time.monotonic()]
            resumed = time.monotonic()
            leader.signal(signal.SIGCONT)
            # Straight to the deposed leader, from the first moment on.
            prober = AssignClient(self.cluster, self.cluster.masters.index(leader), pause_s=0)
            prober.addresses, prober.preferred = [leader.address], 0
            prober.start()
            time.sleep(1)
            prober.stopping.set()
            prober.join()
            self.clients.append(prober)
            for a in self.all_assigned():
                if a.asked >= resumed and a.key < min(successors):
                    self.find(f"the deposed leader {leader.address} handed out key {a.key:x} via {a.master}")
        self.judge(f"SIGSTOP of the leader for {PAUSE_S} s", times)

    def restarts(self, count):
        gaps = []
        for n in range(count):
            self.settle()
            master = self.cluster.masters[n % len(self.cluster.masters)]
            if n % 2 == 0:
                master = self.cluster.wait_for_leader()
            moment = time.monotonic()
            if master.stop() != 0:
                self.find(f"{master.address} did not stop in an orderly way")
            master.launch()
            self.cluster.wait_until_whole()
            gaps.append((moment, time.monotonic()))
        self.judge_gaps("restart of a master, every second time the leader", gaps)

    def transfers(self, count):
        gaps = []
        for _ in range(count):
            self.settle()
            moment = time.monotonic()
            self.cluster.transfer()
            time.sleep(0.5)
            gaps.append((moment, time.monotonic()))
        self.judge_gaps("transfer of leadership", gaps)

    def judge_gaps(self, what, windows):
        """How long fids took to come that were asked for around an event."""
        if not windows:
            return
        waits = sorted(
            1000 * (a.got - a.asked)
            for a in self.all_assigned()
            if any(begin - 0.1 <= a.asked <= end for begin, end in windows)
        )
        p99, worst = waits[int(len(waits) * 0.99)], waits[-1]
        print(f"{what}: {len(windows)} times, a fid took {p99:.1f} ms (p99), {worst:.0f} ms (worst)", flush=True)
        record_cost(f"{what}: p99, ms", p99, noise=50)
        record_cost(f"{what}: worst, ms", worst, noise=150)

    def finish(self):
        super().finish()
        failed = sum(len(client.failed) for client in self.clients)
        if failed:
            self.find(f"{failed} clients got no fid within their limit")


class NamespacedCluster(Cluster):
    """The masters and volume servers of a cluster, each in a namespace; they know each other by a secret."""

    def __init__(self, network, program, directory):
        # pylint: disable=super-init-not-called
        secret = os.path.join(directory, "secret")
        subprocess.run([program, "cluster", "new-secret", secret], check=True, capture_output=True)
        hosts = {name: network.add(name) for name in (*MASTERS, *VOLUME_SERVERS, CLIENT)}
        peers = ",".join(hosts[name] for name in MASTERS)

        def node(name, role, port, flags):
            flags = [f"--cluster-secret-file={secret}", *flags]
            place, prefix = os.path.join(directory, name), network.command(name)
            return Node(role, program, place, port, flags, host=hosts[name], prefix=prefix)

        self.masters = [node(name, "master", 9333, [f"--peers={peers}"]) for name in MASTERS]
        self.volume_servers = [
            node(name, "volume", 8080, [f"--master={peers}", "--max-volumes=100"]) for name in VOLUME_SERVERS
        ]


class Partitions(Run):
    """Cuts the leader off from the other masters. Clients reach all of them."""

    def __init__(self, network, cluster):
        super().__init__(cluster, [AssignClient(cluster, 0, enter=lambda: network.enter(CLIENT)) for _ in MASTERS])
        self.network = network
        for client, master in zip(self.clients, cluster.masters):
            client.addresses = [master.address]

    def faults(self, options):
        for kind in ("both ways", "nothing leaves it", "nothing reaches it"):
            self.cuts(kind, options.partitions)

    def cuts(self, kind, rounds):
        stops, nexts, changes = [], [], 0
        for _ in range(rounds):
            self.settle()
            leader = self.cluster.masters.index(self.cluster.wait_for_leader())
            stop, following, changed = self.one_cut(kind, leader)
            stops.append(stop)
            nexts.append(following)
            changes += changed
        self.judge(f"partition of the leader, {kind}", nexts)
        print(f"  the old leader stopped after {max(stops):.0f} ms at most", flush=True)
        record_cost(f"partition of the leader, {kind}: until it stops, ms", max(stops), noise=250)
        if max(stops) > STOP_LIMIT_MS:
            self.find(f"{kind}: a leader went on for over {STOP_LIMIT_MS} ms")
        if changes:
            self.find(f"{kind}: healing disturbed the new leader")

    def one_cut(self, kind, leader):
        ways = self.ways(kind, MASTERS[leader])
        for sender, receiver in ways:
            self.network.cut(sender, receiver)
        moment = time.monotonic()
        time.sleep(CUT_S)
        old = [a for a in self.clients[leader].assigned if a.got >= moment]
        others = [c for n, c in enumerate(self.clients) if n != leader]
        new = min((a for c in others for a in c.assigned if a.asked >= moment), key=lambda a: a.got, default=None)
        if new is None:
            raise ScriptError(f"{kind}: no other master served within {CUT_S} s")
        leads, term = self.present(others)
        for sender, receiver in ways:
            self.network.heal(sender, receiver)
        time.sleep(QUIET_S)
        changed = self.present(self.clients) != (leads, term)
        stopped = max((a.got for a in old), default=moment)
        return 1000 * (stopped - moment), 1000 * (new.got - moment), int(changed)

    def ways(self, kind, leader):
        others = [name for name in MASTERS if name != leader]
        out = [(leader, other) for other in others]
        back = [(other, leader) for other in others]
        return {"both ways": out + back, "nothing leaves it": out, "nothing reaches it": back}[kind]

    def present(self, clients):
        """Leader and term, as the masters of these clients say; none if they differ."""
        addresses = [client.addresses[0] for client in clients]
        said = {(page["leader"], page["term"]) for page in (get_json(a, "/ui/status.json", 5) for a in addresses)}
        return said.pop() if len(said) == 1 else (None, None)


try:
    main()
except ScriptError as error:
    sys.exit(f"error: {error}")
