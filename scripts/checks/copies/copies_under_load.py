"""One history of buckets that are replicated to MinIO and to dulse, over TLS, while each end is killed.

The writes are uploads, multipart uploads, deletes, and changes of tags and locks, on 180 keys. Some versions are
encrypted, and some exist before the rule does. Each SIGKILL comes during writes, just after versions have reached both
destinations. Every version must arrive in order and unchanged, and the current versions must be equal without a repair.
The last step measures a rate limit.
"""

import base64
import itertools
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from copies_stores import Site
from copies_writes import CLIENTS, MARKER, Version, Writer, read_history

from dulse_process import Dulse, new_master_keys
from launcher import wait_until
from s3_endpoints import Certificates, Endpoint, Minio
from seeds import Journal, Violation

COPY, RECOVERY_LIMIT_S = "copy", 120
# Each end is killed once for so many writes.
WRITES_PER_CYCLE = 300
RATE_MIB, LIMITED_MIB = 4, 24


class Run:
    """Each destination has a source bucket and a target with its own name."""

    def __init__(self, source: Site, destinations: list[Endpoint], tls: Certificates, journal: Journal) -> None:
        self.source, self.destinations, self.tls = source, destinations, tls
        self.writers = {site.name: Writer(source.boto, site.name) for site in destinations}
        self.cancelled, self.journal = threading.Event(), journal

    def prepare(self, writes: int) -> None:
        for site in self.destinations:
            site.boto.create_bucket(Bucket=COPY, ObjectLockEnabledForBucket=True)
            self.source.boto.create_bucket(Bucket=site.name, ObjectLockEnabledForBucket=True)
        for _ in range(writes):
            self.write()
        for site in self.destinations:
            self.define_target(site)
            self.source.admin("s3", "target", "test", site.name)
            self.source.put_replication_rule(site.name, COPY)

    def define_target(self, site: Endpoint, *options: str) -> None:
        ends = (f"--s3={site.url}", f"--ca-file={self.tls.ca}", f"--bucket={site.name}", f"--destination-bucket={COPY}")
        self.source.admin("s3", "target", "add", site.name, *ends, *site.key_flags(), *options)

    def write(self) -> None:
        """One acknowledged write to each bucket."""
        deadline = time.monotonic() + RECOVERY_LIMIT_S
        for writer in self.writers.values():
            while not self.cancelled.is_set():
                try:
                    writer.write()
                    break
                except BotoCoreError, ClientError:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.2)

    def kill_during_writes(self, victim: Endpoint, writes: int) -> None:
        targets = self.source.admin.targets
        before = targets()

        def is_flowing() -> bool:
            self.write()
            return all(now["delivered"] > then["delivered"] for now, then in zip(targets(), before, strict=True))

        wait_until("versions reach both destinations", is_flowing, RECOVERY_LIMIT_S)
        with ThreadPoolExecutor(CLIENTS) as pool:
            try:
                for number, write in enumerate([pool.submit(self.write) for _ in range(writes)]):
                    write.result()
                    if number == writes // 2:
                        victim.crash()
                        victim.start()
            except BaseException:
                self.cancelled.set()
                raise

    def compare(self, site: Endpoint) -> None:
        ours, theirs = read_history(self.source.boto, site.name), read_history(site.boto, COPY)
        committed, arrived = (
            [version.digest for version in itertools.chain(*history.values())] for history in (ours, theirs)
        )
        acknowledged = {digest for _, digest in self.writers[site.name].stored}
        if lost := acknowledged - set(committed):
            raise Violation("version-lost", f"the source lacks acknowledged versions: {lost}")
        for key in sorted(ours.keys() | theirs.keys()):
            if without_repetitions(theirs[key]) != without_repetitions(ours[key]):
                raise Violation("caught-up-but-different", f"{key} is {ours[key]}, but {theirs[key]} at {site.name}")
        markers, copied_markers = committed.count(MARKER.digest), arrived.count(MARKER.digest)
        self.journal.note(
            f"{site.name}: {len(committed) - markers} versions and {markers} delete markers of {len(ours)} keys have"
            f" {len(arrived) - copied_markers} and {copied_markers} copies;"
            f" {len(set(committed) - set(arrived))} versions missing"
        )
        self.journal.note(f"{site.name}: {self.source.admin('s3', 'replication', 'check', site.name)}")

    def measure_rate_limit(self, site: Endpoint) -> None:
        self.source.admin("s3", "target", "pause", site.name)
        self.define_target(site, "--replace", f"--rate={RATE_MIB}MiB")
        for number in range(LIMITED_MIB):
            self.writers[site.name].upload(f"limited/{number}", [os.urandom(1 << 20)])
        began = time.monotonic()
        self.source.admin("s3", "target", "resume", site.name)
        self.source.admin.wait_until_drained(RECOVERY_LIMIT_S)
        rate = LIMITED_MIB / (time.monotonic() - began)
        self.journal.note(f"{site.name}: {rate:.1f} MiB/s with --rate={RATE_MIB}MiB")
        if rate > RATE_MIB * 1.02:
            raise Violation("rate-exceeded", "the target was sent more than its limit")


def without_repetitions(versions: list[Version]) -> list[Version]:
    """A retry can repeat a version, and later edits reach its last copy. A leading marker hides nothing."""
    return [list(run)[-1] for _, run in itertools.groupby([MARKER, *versions], lambda version: version.digest)]


def play_under_load(program: str, total_writes: int, journal: Journal, scratch: Path) -> None:
    """`program` is MinIO's server."""
    random.seed(journal.seed)
    cycles = max(1, total_writes // WRITES_PER_CYCLE)
    tls, writes = Certificates(scratch / "tls"), total_writes // (3 * cycles + 1)
    source = Site(scratch / "source", settings=new_master_keys(scratch / "source.keys"))
    dulse = Dulse(scratch / "dulse", settings=new_master_keys(scratch / "dulse.keys"), tls=tls)
    minio = Minio(
        scratch / "minio", program, tls, {"MINIO_KMS_SECRET_KEY": f"key:{base64.b64encode(os.urandom(32)).decode()}"}
    )
    with source, minio, dulse:
        run, began = Run(source, [minio, dulse], tls, journal), time.monotonic()
        run.prepare(writes)
        for victim in [source, minio, dulse] * cycles:
            run.kill_during_writes(victim, writes)
            backlogs = ", ".join(f"{target['backlog']} for {target['name']}" for target in source.admin.targets())
            journal.note(f"{time.monotonic() - began:4.0f} s: killed {victim.name}; queued: {backlogs}")
        source.admin.wait_until_drained(RECOVERY_LIMIT_S)
        journal.note(f"{time.monotonic() - began:4.0f} s: the queues are empty")
        for site in run.destinations:
            run.compare(site)
        run.measure_rate_limit(minio)
