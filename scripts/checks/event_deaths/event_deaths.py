"""Kills servers, a webhook and a NATS broker during writes, and requires an event for exactly the committed ones.

    scripts/check event-deaths [--writes N] [--cycles N]

    --writes N  acknowledged writes (default 100000)
    --cycles N  how often each victim is killed (default 2)

32 clients write through three servers: new keys in one bucket, and PUTs, conditional PUTs and DELETEs of 500 keys in a
versioned one. Both buckets subscribe to a webhook and to a JetStream stream. SIGKILL goes in turn to a server that
sends events, the webhook, the Raft leader, the broker and a follower, each time while events are being delivered.

At the end, the buckets' versions show what was committed. Each target must have an event for each of them, no other
event, and sequencers in the order of each key's versions.

Needs nats-server, iproute2, and root or user namespaces: everything runs in a network namespace with only loopback.
"""

import argparse
import itertools
import os
import re
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from event_broker import SUBJECT, Broker
from event_writes import PLAIN, VERSIONED, Change, Writer, committed

from background import Background
from dulse_process import Dulse
from entry import run_check
from event_webhook import Webhook, subscribe
from isolation import isolate
from launcher import Process, wait_until
from s3_deployment import Deployment
from s3_sample import call, set_versioning
from servers import request, say

CLIENTS, PAUSE_S, RECOVERY_LIMIT_S = 32, 0.01, 300
VICTIMS = ("sender", "webhook", "leader", "broker", "follower")


class Run:
    def __init__(self, cluster: Deployment, webhook: Webhook, broker: Broker) -> None:
        self.cluster, self.webhook, self.broker = cluster, webhook, broker
        self.s3 = cluster.servers[0].s3
        self.writer = Writer([server.s3 for server in cluster.servers])

    def prepare(self) -> None:
        self.broker.create_stream()
        add = ("s3", "target", "add")
        wait_until("a target is added", lambda: self.cluster.admin(*add, "hook", f"--webhook={self.webhook.url}"))
        self.cluster.admin(*add, "stream", f"--nats={self.broker.url}", f"--subject={SUBJECT}")
        for bucket in (PLAIN, VERSIONED):
            call(self.s3, "PUT", bucket)
            subscribe(self.s3, bucket, "arn:aws:sqs:us-east-1:000000000000:hook", "arn:minio:sqs::stream:nats")
        set_versioning(self.s3, VERSIONED)

    def kill_during_writes(self, role: str, writes: int) -> None:
        """The victim is dead for the middle third of the writes."""
        victim = self._choose(role, wait_until("events are being sent", self._find_sender, RECOVERY_LIMIT_S))
        with Background(PAUSE_S, *[self.writer.write] * CLIENTS):
            self._await_writes(writes // 3)
            victim.crash()
            self._await_writes(writes // 3)
            victim.launch()
            self._await_writes(writes // 3)
        self.cluster.wait_until_whole(RECOVERY_LIMIT_S)

    def _await_writes(self, count: int) -> None:
        acknowledged = self.writer.acknowledged
        goal = len(acknowledged) + count
        wait_until("writes succeed", lambda: len(acknowledged) >= goal, RECOVERY_LIMIT_S + count / 10)

    def _choose(self, role: str, sender: Dulse) -> Process:
        leader = self.cluster.leader()
        follower = next(server for server in self.cluster.servers if server not in (sender, leader))
        victims: tuple[Process, ...] = (sender, self.webhook, leader, self.broker, follower)
        return victims[VICTIMS.index(role)]

    def _find_sender(self) -> Dulse | None:
        """A server whose deliveries to a target rise after a write."""
        before = {server: deliveries(server) for server in self.cluster.servers}
        self.writer.write()
        time.sleep(1)
        for server, earlier in before.items():
            if any(count > earlier.get(target, 0) for target, count in deliveries(server).items()):
                return server
        return None


def deliveries(server: Dulse) -> dict[str, int]:
    metrics = request(server.master, "GET", "/metrics")[2].decode()
    return {labels: int(count) for labels, count in re.findall(r"s3_event_deliveries_total{(.*)} (\d+)", metrics)}


def judge(target: str, messages: Iterable[Any], commits: Sequence[Change]) -> bool:
    sequencers: dict[Change, list[str]] = defaultdict(list)
    for message in messages:
        [record] = message["Records"]
        bucket, entry = record["s3"]["bucket"]["name"], record["s3"]["object"]
        event = record["eventName"].removeprefix("s3:")
        change = Change(bucket, entry["key"], event, entry.get("versionId", "null"), entry.get("eTag", ""))
        sequencers[change].append(entry["sequencer"])
    faults = {
        "missing": set(commits) - set(sequencers),
        "invented": set(sequencers) - set(commits),
        "with several sequencers": {change for change, seen in sequencers.items() if len(set(seen)) > 1},
        "out of order": {
            newer
            for newer, older in itertools.pairwise(change for change in commits if change in sequencers)
            if (newer.bucket, newer.key) == (older.bucket, older.key) and sequencers[newer][0] <= sequencers[older][0]
        },
    }
    repeated = sum(len(seen) - 1 for seen in sequencers.values())
    counts = ", ".join(f"{len(changes)} {fault}" for fault, changes in faults.items())
    print(f"{target}: {len(sequencers)} events, {repeated} repetitions; {counts}")
    for fault, changes in faults.items():
        for change in sorted(changes)[:5]:
            print(f"FAILED {fault}: {change}")
    return not any(faults.values())


def verify(run: Run) -> bool:
    commits = committed(run.s3, PLAIN) + committed(run.s3, VERSIONED)
    acknowledged = set(run.writer.acknowledged)
    lost, unacknowledged = acknowledged - set(commits), set(commits) - acknowledged
    print(
        f"writes: {len(acknowledged)} acknowledged, {len(lost)} of them lost; {len(unacknowledged)} committed without"
        f" an acknowledgement; {len(run.writer.refused)} refused by their condition"
    )
    webhook_is_right = judge("webhook", (delivery.message for delivery in run.webhook.take()), commits)
    stream_is_right = judge("JetStream", run.broker.messages(), commits)
    return webhook_is_right and stream_is_right and not lost


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check event-deaths")
    parser.add_argument("--writes", type=int, default=100_000)
    parser.add_argument("--cycles", type=int, default=2)
    options, scratch = parser.parse_args(), Path(os.environ["SCRATCH"])
    roles = VICTIMS * options.cycles
    if not roles or options.writes < 100 * len(roles):
        parser.error(f"--cycles must be positive, and each needs at least {100 * len(VICTIMS)} writes")
    isolate(scratch)
    with Webhook(scratch) as webhook, Broker(scratch) as broker, Deployment() as cluster:
        cluster.start()
        run, began = Run(cluster, webhook, broker), time.monotonic()
        run.prepare()
        for role in roles:
            run.kill_during_writes(role, options.writes // len(roles))
            say(f"{time.monotonic() - began:4.0f} s: killed the {role}; {len(run.writer.acknowledged)} writes")
        cluster.admin.wait_until_drained(RECOVERY_LIMIT_S)
        return 0 if verify(run) else 1


if __name__ == "__main__":
    run_check(main)
