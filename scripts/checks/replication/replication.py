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
import itertools
import json
import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from replication_sites import S3_ERRORS, Dulse, Minio, Site
from replication_writes import CLIENTS, MARKER, Version, Writer, read_history

from expectations import Expectations
from isolation import isolate
from process import ScriptError
from programs import find_program
from s3_deployment import wait_until
from s3_endpoints import Certificates
from s3_server import ACCESS_KEY
from servers import say

COPY, RECOVERY_LIMIT_S = "copy", 120
RATE_MIB, LIMITED_MIB = 4, 24


class Run:
    """Each destination has a source bucket and a target with its own name."""

    def __init__(self, source: Dulse, destinations: list[Site], tls: Certificates) -> None:
        self.source, self.destinations, self.tls = source, destinations, tls
        self.writers = {site.name: Writer(source.s3, site.name) for site in destinations}
        self.cancelled, self.expect = threading.Event(), Expectations()

    def prepare(self, writes: int) -> None:
        for site in self.destinations:
            site.repeat("create_bucket", Bucket=COPY, ObjectLockEnabledForBucket=True)
            self.source.repeat("create_bucket", Bucket=site.name, ObjectLockEnabledForBucket=True)
        for _ in range(writes):
            self.write()
        for site in self.destinations:
            self.define_target(site)
            self.source.admin("target", "test", site.name, self.source.key_flag)
            rule = {"Status": "Enabled", "Filter": {}, "DeleteMarkerReplication": {"Status": "Enabled"}}
            configuration = {
                "Role": f"arn:aws:iam::000000000000:role/{site.name}",
                "Rules": [rule | {"Destination": {"Bucket": f"arn:aws:s3:::{COPY}"}}],
            }
            self.source.s3.put_bucket_replication(Bucket=site.name, ReplicationConfiguration=configuration)

    def define_target(self, site: Site, *options: str) -> None:
        ends = (f"--s3={site.url}", f"--ca-file={self.tls.ca}", f"--bucket={site.name}", f"--destination-bucket={COPY}")
        keys = (f"--access-key={ACCESS_KEY}", f"--secret-key-file={self.source.directory}/secret", self.source.key_flag)
        self.source.admin("target", "add", site.name, *ends, *keys, *options)

    def write(self) -> None:
        """One acknowledged write to each bucket."""
        deadline = time.monotonic() + RECOVERY_LIMIT_S
        for writer in self.writers.values():
            while not self.cancelled.is_set():
                try:
                    writer.write()
                    break
                except S3_ERRORS:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.2)

    def targets(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.source.admin("target", "list", "--json").splitlines()]

    def kill_during_writes(self, victim: Site, writes: int) -> None:
        before = self.targets()

        def is_flowing() -> bool:
            self.write()
            return all(now["delivered"] > then["delivered"] for now, then in zip(self.targets(), before, strict=True))

        wait_until("versions reach both destinations", is_flowing, RECOVERY_LIMIT_S)
        with ThreadPoolExecutor(CLIENTS) as pool:
            try:
                for number, write in enumerate([pool.submit(self.write) for _ in range(writes)]):
                    write.result()
                    if number == writes // 2:
                        victim.kill9()
                        victim.start()
            except BaseException:
                self.cancelled.set()
                raise

    def wait_until_drained(self) -> None:
        def is_drained() -> bool:
            if busy := [target for target in self.targets() if target["backlog"] or target["state"] != "active"]:
                raise ScriptError(str(busy))
            return True

        wait_until("the queues are empty", is_drained, RECOVERY_LIMIT_S)

    def compare(self, site: Site) -> None:
        ours, theirs = read_history(self.source.s3, site.name), read_history(site.s3, COPY)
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
        print(f"{site.name}: {self.source.admin('replication', 'check', site.name, self.source.key_flag).strip()}")

    def measure_rate_limit(self, site: Site) -> None:
        self.source.admin("target", "pause", site.name)
        self.define_target(site, "--replace", f"--rate={RATE_MIB}MiB")
        for number in range(LIMITED_MIB):
            self.writers[site.name].upload(f"limited/{number}", [os.urandom(1 << 20)])
        began = time.monotonic()
        self.source.admin("target", "resume", site.name)
        self.wait_until_drained()
        rate = LIMITED_MIB / (time.monotonic() - began)
        print(f"{site.name}: {rate:.1f} MiB/s with --rate={RATE_MIB}MiB")
        self.expect.equal("the rate is within its limit", rate <= RATE_MIB * 1.02, True)


def without_repetitions(versions: list[Version]) -> list[Version]:
    """A retry can repeat a version, and later edits reach its last copy. A leading marker hides nothing."""
    return [list(run)[-1] for _, run in itertools.groupby([MARKER, *versions], lambda version: version.digest)]


def main() -> int:
    # scripts/check stops a check with SIGINT, which a background job would otherwise ignore.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    parser = argparse.ArgumentParser(prog="scripts/check replication")
    parser.add_argument("--writes", type=int, default=1000)
    parser.add_argument("--cycles", type=int, default=3)
    options, scratch, program = parser.parse_args(), Path(os.environ["SCRATCH"]), find_program("minio")
    if options.cycles < 1 or options.writes < 100 * options.cycles:
        parser.error("--cycles must be positive, and each needs at least 100 writes")
    isolate(scratch)
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    tls, writes = Certificates(scratch / "tls"), options.writes // (3 * options.cycles + 1)
    source, dulse = Dulse(scratch / "source"), Dulse(scratch / "dulse", tls)
    minio = Minio(scratch / "minio", program, tls)
    with source, minio, dulse:
        run, began = Run(source, [minio, dulse], tls), time.monotonic()
        run.prepare(writes)
        for victim in [source, minio, dulse] * options.cycles:
            run.kill_during_writes(victim, writes)
            backlogs = ", ".join(f"{target['backlog']} for {target['name']}" for target in run.targets())
            say(f"{time.monotonic() - began:4.0f} s: killed {victim.name}; queued: {backlogs}")
        run.wait_until_drained()
        say(f"{time.monotonic() - began:4.0f} s: the queues are empty")
        for site in run.destinations:
            run.compare(site)
        run.measure_rate_limit(minio)
    print(f"{run.expect.met} expectations met, {run.expect.violated} violated")
    return 1 if run.expect.violated else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ScriptError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted")
