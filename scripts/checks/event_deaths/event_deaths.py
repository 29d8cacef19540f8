"""Kills servers, a webhook and a NATS broker during writes, and requires an event for exactly the committed ones.

    scripts/check event-deaths [--writes N] [--cycles N]

    --writes N  acknowledged writes (default 100000)
    --cycles N  how often each victim is killed (default 2)

32 clients write through three servers: new keys in one bucket, and PUTs, conditional PUTs and DELETEs of 500 keys in a
versioned one. Both buckets subscribe to a webhook and to a JetStream stream. SIGKILL goes in turn to the server that
sends the events, the webhook, the Raft leader, the broker and a follower, each time while events are being delivered.

At the end, the buckets' versions show what was committed. Each target must have an event for each of them, no other
event, and sequencers in the order of each key's versions.

Needs nats-server, iproute2, and root or user namespaces: everything runs in a network namespace with only loopback.
"""

import argparse
import itertools
import json
import os
import re
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from event_broker import SUBJECT, Broker
from event_writes import PLAIN, VERSIONED, Change, Writer, committed

from event_webhook import Receiver, Webhook, subscribe
from isolation import isolate
from process import ScriptError
from s3_deployment import Deployment, Host, wait_until
from s3_sample import call
from servers import request, say

CLIENTS, RECOVERY_LIMIT_S = 32, 300
VICTIMS = ("sender", "webhook", "leader", "broker", "follower")


class Run:
    def __init__(self, cluster: Deployment, webhook: Webhook, broker: Broker) -> None:
        self.cluster, self.webhook, self.broker = cluster, webhook, broker
        self.s3 = cluster.s3(cluster.servers[0])
        self.writer = Writer([cluster.s3(server) for server in cluster.servers])

    def prepare(self) -> None:
        self.broker.create_stream()
        add = ("s3", "target", "add")
        wait_until("a target is added", lambda: self.cluster.admin(*add, "hook", f"--webhook={self.webhook.url}"))
        self.cluster.admin(*add, "stream", f"--nats={self.broker.url}", f"--subject={SUBJECT}")
        for bucket in (PLAIN, VERSIONED):
            call(self.s3, "PUT", bucket)
            subscribe(self.s3, bucket, "arn:aws:sqs:us-east-1:000000000000:hook", "arn:minio:sqs::stream:nats")
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        call(self.s3, "PUT", f"{VERSIONED}?versioning=", enabled)

    def kill_during_writes(self, role: str, writes: int) -> None:
        """The victim is dead for the middle third of the writes."""
        victim = self._choose(role, wait_until("events are being sent", self._find_sender, RECOVERY_LIMIT_S))
        with ThreadPoolExecutor(CLIENTS) as pool:
            try:
                for number, write in enumerate([pool.submit(self.writer.write) for _ in range(writes)]):
                    write.result()
                    if number == writes // 3:
                        if (status := victim.kill9()) != -signal.SIGKILL:
                            raise ScriptError(f"{victim.name} had exited with {status}")
                    elif number == 2 * writes // 3:
                        victim.start()
            except BaseException:
                self.writer.cancelled.set()
                raise
        self.cluster.wait_until_whole(RECOVERY_LIMIT_S)

    def wait_until_drained(self) -> None:
        def is_drained() -> bool:
            output = self.cluster.admin("s3", "target", "list", "--json")
            if any(json.loads(line)["backlog"] for line in output.splitlines()):
                raise ScriptError(output)
            return True

        wait_until("the queues are empty", is_drained, RECOVERY_LIMIT_S)

    def _choose(self, role: str, sender: Host) -> Host | Receiver:
        leader = self.cluster.leader()
        follower = next(server for server in self.cluster.servers if server not in (sender, leader))
        victims: tuple[Host | Receiver, ...] = (sender, self.webhook, leader, self.broker, follower)
        return victims[VICTIMS.index(role)]

    def _find_sender(self) -> Host | None:
        """The server whose deliveries to both targets rise after a write."""
        before = {server: deliveries(server) for server in self.cluster.servers}
        self.writer.write()
        time.sleep(1)
        for server, earlier in before.items():
            if sum(count > earlier.get(target, 0) for target, count in deliveries(server).items()) == 2:
                return server
        return None


def deliveries(server: Host) -> dict[str, int]:
    metrics = request(server.address, "GET", "/metrics")[2].decode()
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
    # scripts/check stops a check with SIGINT, which a background job would otherwise ignore.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    parser = argparse.ArgumentParser(prog="scripts/check event-deaths")
    parser.add_argument("--writes", type=int, default=100_000)
    parser.add_argument("--cycles", type=int, default=2)
    options, scratch = parser.parse_args(), Path(os.environ["SCRATCH"])
    roles = VICTIMS * options.cycles
    if not roles or options.writes < 100 * len(roles):
        parser.error(f"--cycles must be positive, and each needs at least {100 * len(VICTIMS)} writes")
    isolate(scratch)
    with Webhook(scratch) as webhook, Broker(scratch) as broker, Deployment(os.environ["DULSE"]) as cluster:
        cluster.start()
        run, began = Run(cluster, webhook, broker), time.monotonic()
        run.prepare()
        for role in roles:
            run.kill_during_writes(role, options.writes // len(roles))
            say(f"{time.monotonic() - began:4.0f} s: killed the {role}; {len(run.writer.acknowledged)} writes")
        run.wait_until_drained()
        return 0 if verify(run) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ScriptError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
