"""The time and the memory that it takes to get one object back from a large backup."""

import s3_bulk
from filled_stores import BUCKET, Store
from launcher import Process, environment
from process import ScriptError
from s3_sample import call

RESTORE_LIMIT_S = 600


def measure_object_restore(store: Store, objects: int) -> tuple[float, int]:
    """Returns the seconds and the peak memory of `dulse restore`, for an object in the middle of the bucket."""
    server, directory = store.server, store.directory / "backup"
    store.admin("backup", "create", directory, "--name=nightly")
    path = s3_bulk.object_path(BUCKET, objects // 2)
    call(server.s3, "DELETE", path, b"")
    command = (server.binary, "restore", f"s3://{path}", f"--from={directory}", f"--master={server.master}")
    restore = Process(store.directory / "restore.log", command, environment() | server.settings)
    cost = restore.run_measured(RESTORE_LIMIT_S)
    status, _, content = server.s3.call("GET", path)
    if (status, content) != (200, path.encode()):
        raise ScriptError(f"{path} is not back: {status} {content[:200]!r}")
    return cost
