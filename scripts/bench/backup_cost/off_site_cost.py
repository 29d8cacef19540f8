"""The bytes that restic uploads to a second store, for a backup and then for each night's growth."""

import s3_bulk
from filled_stores import BUCKET, Store
from launcher import environment, run

NIGHTS = 3
REPOSITORY = "off-site"


def measure_off_site(store: Store, second: Store, objects: int, growth_percent: float) -> list[int]:
    """Returns the bytes of the first copy, and of each night's. The copy is made as in the guide."""
    directory, remote = store.directory / "backup", second.server.s3
    env = environment() | {
        "RESTIC_REPOSITORY": f"s3:http://{remote.address}/{REPOSITORY}",
        "RESTIC_PASSWORD": "benchmark",
        "RESTIC_CACHE_DIR": str(store.directory / "restic"),
        # With compression, the repetitive test data would hide most of the cost.
        "RESTIC_COMPRESSION": "off",
        "AWS_ACCESS_KEY_ID": remote.access_key,
        "AWS_SECRET_ACCESS_KEY": remote.secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    run("restic", "init", env=env)
    added = max(1, round(objects * growth_percent / 100))
    uploads: list[int] = []
    for night in range(NIGHTS + 1):
        if night:
            s3_bulk.store(store.server.s3, BUCKET, added, first=objects + (night - 1) * added)
        store.admin("backup", "create", directory, "--name=nightly")
        run("flock", directory, "restic", "backup", directory, env=env)
        uploads.append(second.usage()[REPOSITORY]["bytes"] - sum(uploads))
    return uploads
