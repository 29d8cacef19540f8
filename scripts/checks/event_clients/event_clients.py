"""Has unmodified clients subscribe to events on three servers, and compares the events with MinIO's and AWS's.

    scripts/check event-clients [PART...]

    mc-event    `mc event add`, `ls` and `rm`
    mc-watch    `mc watch`, which must print the same as for MinIO
    mc-mirror   `mc mirror --watch`, to a directory and to a bucket
    minio       every field of the events of the same boto3 requests to dulse and to MinIO
    aws         rules saved by boto3, and every field against AWS's documented structure
    thumbnails  docs/examples/thumbnails.py
    opentofu    `aws_s3_bucket_notification`

Without a name, all parts run. Needs iproute2, micromamba, and root or user namespaces: after the installation,
everything runs in a network namespace that has only loopback. MC and MINIO name binaries to use instead of pinned ones.
"""

import argparse
import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import event_fields
import event_mc
import event_opentofu
import event_thumbnails
from botocore.exceptions import ClientError
from event_scene import TARGET, Scene

import installers
from entry import run_check
from event_webhook import Webhook
from expectations import Expectations
from isolation import isolate
from launcher import wait_until
from minio_client import Alias, Mc
from process import ScriptError
from programs import find_program
from s3_deployment import Deployment
from s3_endpoints import Minio

PARTS: dict[str, Callable[[Scene], None]] = {
    "mc-event": event_mc.rules,
    "mc-watch": event_mc.watch,
    "mc-mirror": event_mc.mirror,
    "minio": event_fields.compare_with_minio,
    "aws": event_fields.compare_with_aws,
    "thumbnails": event_thumbnails.run,
    "opentofu": event_opentofu.run,
}


@contextlib.contextmanager
def deployed(scratch: Path, mc: str, minio: str) -> Iterator[Scene]:
    with Webhook(scratch) as webhook, Deployment() as cluster:
        cluster.start()
        wait_until(
            "a target is added", lambda: cluster.admin("s3", "target", "add", TARGET, f"--webhook={webhook.url}")
        )
        first, second, _ = cluster.servers
        settings = {
            f"MINIO_NOTIFY_WEBHOOK_ENABLE_{TARGET}": "on",
            f"MINIO_NOTIFY_WEBHOOK_ENDPOINT_{TARGET}": webhook.url,
        }
        with Minio(scratch / "minio", minio, settings=settings) as peer:
            aliases = {"dulse": Alias(second.s3.address, *second.key), "minio": Alias(peer.s3.address, *peer.key)}
            yield Scene(
                scratch, cluster, first.boto, peer.boto, Mc(mc, scratch / "mc", aliases), webhook, Expectations()
            )


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/check event-clients")
    parser.add_argument("names", nargs="*", metavar="PART")
    names = list(dict.fromkeys(parser.parse_args().names or PARTS))
    if unknown := [name for name in names if name not in PARTS]:
        parser.error(f"unknown part {unknown[0]!r}: choose from {', '.join(PARTS)}")
    scratch, mc, minio = Path(os.environ["SCRATCH"]), find_program("mc"), find_program("minio")
    if "opentofu" in names:
        installers.opentofu()
    isolate(scratch)
    with deployed(scratch, mc, minio) as scene:
        expect = scene.expect
        for name in names:
            met, violated = expect.met, expect.violated
            try:
                PARTS[name](scene)
            except (ScriptError, ClientError) as error:
                expect.fail(f"{name} stopped early: {error}")
            expect.equal("unexpected events", list(scene.webhook.take()), [])
            print(f"{name}: {expect.met - met} expectations met, {expect.violated - violated} violated", flush=True)
    return 1 if expect.violated else 0


if __name__ == "__main__":
    run_check(main)
