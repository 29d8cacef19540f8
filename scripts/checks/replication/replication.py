"""Replicates buckets to MinIO and to dulse while both ends are killed, and compares every version with boto3.

    scripts/check replication [--writes N] [--cycles N]

    --writes N  acknowledged writes to each of the two buckets (default 1000)
    --cycles N  how often the source, MinIO and the other dulse are each killed (default 3)

The writes are uploads, multipart uploads, deletes, and changes of tags and locks, on 180 keys. Some versions are
encrypted, and some exist before the rule does. Each SIGKILL comes during writes, just after versions have reached both
destinations. Every version must arrive in order and unchanged, and the current versions must be equal without a repair.
The last step measures a rate limit.

Needs openssl, iproute2, and root or user namespaces: everything runs in a network namespace with only loopback. MINIO
names a binary to use instead of the pinned one.
"""

import argparse
import base64
import itertools
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from replication_writes import CLIENTS, MARKER, Version, Writer, read_history

from dulse_process import Dulse, new_master_keys
from entry import run_check
from expectations import Expectations
from isolation import isolate
from launcher import wait_until
from programs import find_program
from s3_endpoints import Certificates, Endpoint, Minio
from servers import say

COPY, RECOVERY_LIMIT_S = "copy", 120
RATE_MIB, LIMITED_MIB = 4, 24


class Run:
    """Each destination has a source bucket and a target with its own name."""

    def __init__(self, source: Dulse, destinations: list[Endpoint], tls: Certificates) -> None:
        self.source, self.destinations, self.tls = source, destinations, tls
        self.writers = {site.name: Writer(source.boto, site.name) for site in destinations}
        self.cancelled, self.expect = threading.Event(), Expectations()

    def prepare(self, writes: int) -> None:
        for site in self.destinations:
            site.boto.create_bucket(Bucket=COPY, ObjectLockEnabledForBucket=True)
            self.source.boto.create_bucket(Bucket=site.name, ObjectLockEnabledForBucket=True)
        for _ in range(writes):
            self.write()
        for site in self.destinations:
            self.define_target(site)
            self.source.admin("s3", "target", "test", site.name)
            rule = {"Status": "Enabled", "Filter": {}, "DeleteMarkerReplication": {"Status": "Enabled"}}
            configuration = {
                "Role": f"arn:aws:iam::000000000000:role/{site.name}",
                "Rules": [rule | {"Destination": {"Bucket": f"arn:aws:s3:::{COPY}"}}],
            }
            self.source.boto.put_bucket_replication(Bucket=site.name, ReplicationConfiguration=configuration)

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
                except (BotoCoreError, ClientError):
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
        self.expect.equal("acknowledged versions that the source lost", acknowledged - set(committed), set())
        for key in sorted(ours.keys() | theirs.keys()):
            self.expect.equal(f"{site.name}: {key}", without_repetitions(theirs[key]), without_repetitions(ours[key]))
        markers, copied_markers = committed.count(MARKER.digest), arrived.count(MARKER.digest)
        print(
            f"{site.name}: {len(committed) - markers} versions and {markers} delete markers of {len(ours)} keys have"
            f" {len(arrived) - copied_markers} and {copied_markers} copies;"
            f" {len(set(committed) - set(arrived))} versions missing"
        )
        print(f"{site.name}: {self.source.admin('s3', 'replication', 'check', site.name)}")

    def measure_rate_limit(self, site: Endpoint) -> None:
        self.source.admin("s3", "target", "pause", site.name)
        self.define_target(site, "--replace", f"--rate={RATE_MIB}MiB")
        for number in range(LIMITED_MIB):
            self.writers[site.name].upload(f"limited/{number}", [os.urandom(1 << 20)])
        began = time.monotonic()
        self.source.admin("s3", "target", "resume", site.name)
        self.source.admin.wait_until_drained(RECOVERY_LIMIT_S)
        rate = LIMITED_MIB / (time.monotonic() - began)
        print(f"{site.name}: {rate:.1f} MiB/s with --rate={RATE_MIB}MiB")
        self.expect.equal("the rate is within its limit", rate <= RATE_MIB * 1.02, True)


def without_repetitions(versions: list[Version]) -> list[Version]:
    """A retry can repeat a version, and later edits reach its last copy. A leading marker hides nothing."""
    return [list(run)[-1] for _, run in itertools.groupby([MARKER, *versions], lambda version: version.digest)]


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check replication")
    parser.add_argument("--writes", type=int, default=1000)
    parser.add_argument("--cycles", type=int, default=3)
    options, scratch, program = parser.parse_args(), Path(os.environ["SCRATCH"]), find_program("minio")
    if options.cycles < 1 or options.writes < 100 * options.cycles:
        parser.error("--cycles must be positive, and each needs at least 100 writes")
    isolate(scratch)
    tls, writes = Certificates(scratch / "tls"), options.writes // (3 * options.cycles + 1)
    source = Dulse(scratch / "source", settings=new_master_keys(scratch / "source.keys"))
    dulse = Dulse(scratch / "dulse", settings=new_master_keys(scratch / "dulse.keys"), tls=tls)
    minio = Minio(
        scratch / "minio", program, tls, {"MINIO_KMS_SECRET_KEY": f"key:{base64.b64encode(os.urandom(32)).decode()}"}
    )
    with source, minio, dulse:
        run, began = Run(source, [minio, dulse], tls), time.monotonic()
        run.prepare(writes)
        for victim in [source, minio, dulse] * options.cycles:
            run.kill_during_writes(victim, writes)
            backlogs = ", ".join(f"{target['backlog']} for {target['name']}" for target in source.admin.targets())
            say(f"{time.monotonic() - began:4.0f} s: killed {victim.name}; queued: {backlogs}")
        source.admin.wait_until_drained(RECOVERY_LIMIT_S)
        say(f"{time.monotonic() - began:4.0f} s: the queues are empty")
        for site in run.destinations:
            run.compare(site)
        run.measure_rate_limit(minio)
    print(f"{run.expect.met} expectations met, {run.expect.violated} violated")
    return 1 if run.expect.violated else 0


if __name__ == "__main__":
    run_check(main)
