"""Stores that send events to a webhook, and what a fixed number of small PUTs and their events cost them."""

import json
import random
import time
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence

from catalog_stores import CatalogDulse
from measurement import Load, send, wait_until_idle
from results import KIB
from store import Store
from systems import Minio

from event_webhook import Webhook, subscribe
from launcher import wait_until
from process import ScriptError
from s3_sample import call

# Names of buckets, and of the targets that they subscribe to. Only MinIO has a queue in memory.
LIVE, QUEUED, IN_MEMORY = "live", "queued", "memory"
CONNECTIONS, LIMIT_S = 32, 600
# For a pause to reach the sender.
SETTLE_S = 1.5


def new_keys(count: int) -> list[str]:
    return [f"{random.getrandbits(96):024x}" for _ in range(count)]


def puts(store: Store, bucket: str, keys: Sequence[str]) -> Callable[[], None]:
    """Signs the requests now, and returns a function that sends them."""
    targets = list(store.client().links("PUT", (f"{bucket}/{key}" for key in keys)))

    def run() -> None:
        if (count := send(Load(store.s3_address, "PUT", targets, KIB, CONNECTIONS, LIMIT_S))) != len(keys):
            raise ScriptError(f"{store.name}: only {count} of {len(keys)} PUTs in {LIMIT_S} s")

    return run


def cpu_us(store: Store, count: int, *steps: Callable[[], object]) -> float:
    """CPU for each of `count` items, from the first step until the store is idle after the last."""
    before = wait_until_idle(store)
    for step in steps:
        step()
    return (wait_until_idle(store) - before) / count * 1e6


class EventStore(Store):
    BUCKETS: Sequence[str] = (LIVE, QUEUED)
    webhook: Webhook

    @abstractmethod
    def hold(self) -> None:
        """Makes the events of QUEUED wait."""

    @abstractmethod
    def release(self) -> None: ...

    def prepare(self) -> None:
        super().prepare()
        for bucket in self.BUCKETS:
            call(self.client(), "PUT", bucket)
            subscribe(self.client(), bucket, f"arn:minio:sqs::{bucket}:webhook")

    def receive(self, keys: Sequence[str]) -> dict[str, float]:
        """Waits for an event of each key, and returns when the first of each arrived."""
        missing, arrivals = set(keys), {}

        def is_complete() -> bool:
            for received_at, message in self.webhook.take():
                if (key := message["Records"][0]["s3"]["object"]["key"]) in missing:
                    missing.remove(key)
                    arrivals[key] = received_at
            if missing:
                raise ScriptError(f"{len(missing)} are missing")
            return True

        wait_until(f"{self.name} delivers {len(keys)} events", is_complete, 60 + len(keys) / 1000)
        return arrivals


class EventDulse(EventStore, CatalogDulse):
    def form_cluster(self) -> None:
        super().form_cluster()
        self.wait("S3 is served", lambda: call(self.client(), "GET", ""))
        for name in self.BUCKETS:
            self._target("add", name, f"--webhook={self.webhook.url}", "--max-backlog=100000000")

    def hold(self) -> None:
        self._target("pause", QUEUED)
        time.sleep(SETTLE_S)

    def release(self) -> None:
        self._target("resume", QUEUED)

    def backlog(self) -> int:
        return sum(json.loads(line)["backlog"] for line in self._target("list", "--json").splitlines())

    def receive(self, keys: Sequence[str]) -> dict[str, float]:
        """Removing an event from its queue is part of the delivery."""
        arrivals = super().receive(keys)
        self.wait("the queues are empty", lambda: self.backlog() == 0)
        return arrivals

    def _target(self, *words: str) -> str:
        return self.run("s3", "target", *words, f"--master={self.master}")


class EventMinio(EventStore, Minio):
    BUCKETS = (LIVE, QUEUED, IN_MEMORY)

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        settings = super().environment(extra)
        for name in self.BUCKETS:
            settings[f"MINIO_NOTIFY_WEBHOOK_ENABLE_{name}"] = "on"
            settings[f"MINIO_NOTIFY_WEBHOOK_ENDPOINT_{name}"] = self.webhook.url
            if name != IN_MEMORY:
                settings[f"MINIO_NOTIFY_WEBHOOK_QUEUE_DIR_{name}"] = str(self.directory / f"queue-{name}")
        return settings

    def hold(self) -> None:
        """It cannot pause a target."""
        self.webhook.kill9()

    def release(self) -> None:
        self.webhook.start()
