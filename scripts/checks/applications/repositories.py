"""The clients that list only a repository of their own. Each gets one under the prefix that has all the characters.

A function fills its bucket, and returns the names that it stored and those that the client saw.
"""

import json
import os
from pathlib import Path
from urllib.parse import quote
from urllib.request import urlopen

from listers import LISTING_LIMIT_S
from stored_keys import KEY_COUNT, MIXED_PREFIX, put_empty

from launcher import Process, reserve_port, run
from s3_client import REGION
from s3_endpoints import Endpoint, responds

StoredAndSeen = tuple[list[str], dict[str, list[str]]]


def use_restic(server: Endpoint, bucket: str) -> StoredAndSeen:
    restic = [
        "restic",
        "--insecure-no-password",
        "--no-cache",
        f"--repo=s3:{server.url}/{bucket}/{quote(MIXED_PREFIX)}",
    ]
    run(*restic, "init")
    ids = [f"{number:064x}" for number in range(KEY_COUNT)]
    put_empty(server.s3, bucket, (f"{MIXED_PREFIX}snapshots/{each}" for each in ids))
    put_empty(server.s3, bucket, (f"{MIXED_PREFIX}data/{each[:2]}/{each}" for each in ids))
    # It lists snapshots with a delimiter, and packs without.
    return ids, {
        f"{listing} of {kind}": run(*restic, *flags, "--no-lock", "list", kind, limit_s=LISTING_LIMIT_S).splitlines()
        for listing, flags in (("v1", ["--option=s3.list-objects-v1=true"]), ("v2", []))
        for kind in ("snapshots", "packs")
    }


class Registry(Process):
    def __init__(self, server: Endpoint, bucket: str) -> None:
        super().__init__(Path.home() / "registry.log")
        address, config = f"127.0.0.1:{reserve_port()}", Path.home() / "registry.json"
        s3 = {"region": REGION, "regionendpoint": server.url, "bucket": bucket, "rootdirectory": MIXED_PREFIX}
        s3 |= {"accesskey": server.key[0], "secretkey": server.key[1]}
        settings = {"storage": {"s3": s3}, "http": {"addr": address}}
        config.write_text(json.dumps({"version": 0.1, **settings}))
        self.url = f"http://{address}/v2/"
        self.command, self.env = ["docker-registry", "serve", config], dict(os.environ)

    def is_ready(self) -> object:
        return responds(self.url)


def use_registry(server: Endpoint, bucket: str) -> StoredAndSeen:
    tags = [f"v{number}" for number in range(KEY_COUNT)]
    directory = f"{MIXED_PREFIX}docker/registry/v2/repositories/image/_manifests/tags"
    put_empty(server.s3, bucket, (f"{directory}/{tag}/current/link" for tag in tags))
    with (
        Registry(server, bucket) as registry,
        urlopen(f"{registry.url}image/tags/list", timeout=LISTING_LIMIT_S) as response,
    ):
        return tags, {"tags": json.load(response)["tags"]}


def use_delta_lake(server: Endpoint, bucket: str) -> StoredAndSeen:
    from deltalake import DeltaTable, Field, Schema

    options = {"AWS_ENDPOINT_URL": server.url, "AWS_ALLOW_HTTP": "true"}
    uri = f"s3://{bucket}/{quote(MIXED_PREFIX)}"
    table = DeltaTable.create(uri, Schema([Field("id", "long")]), storage_options=options)
    files = [f"{number:04}.parquet" for number in range(KEY_COUNT)]
    put_empty(server.s3, bucket, (MIXED_PREFIX + name for name in files))
    orphans = table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=True, full=True)
    return files, {"files to vacuum": orphans}


REPOSITORIES = {"restic": use_restic, "registry": use_registry, "delta-lake": use_delta_lake}
