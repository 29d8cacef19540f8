"""`rclone mount` with the flags of docs/reference/migrate-from-seaweedfs.md, and the limits that the page states."""

import argparse
import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from job import AWKWARD_NAME, MIB, Job
from tool_installation import install_tools

from launcher import Process, attempt, wait_until
from launcher import run as command

MOUNT_FLAGS = ["--vfs-cache-mode=full", "--links"]


def prepare(_: argparse.Namespace) -> None:
    install_tools(["rclone"])


@contextlib.contextmanager
def mounted(job: Job, name: str, endpoint: str) -> Iterator[Path]:
    """Each mount has a cache of its own, so a new one can only read from the bucket."""
    settings = ["provider=Other", "env_auth=true", f"endpoint={endpoint}", "directory_markers=true"]
    command("rclone", "config", "create", name, "s3", *settings)
    root = job.directory / name
    root.mkdir()
    mount = ["rclone", "mount", f"{name}:{job.bucket}", str(root), *MOUNT_FLAGS, f"--cache-dir={root}-cache"]
    with Process(job.directory / f"{name}.log", mount) as rclone:
        try:
            rclone.wait_until("the bucket is mounted", root.is_mount)
            yield root
        finally:
            # `Process` takes it for a failure if rclone exits by itself, as it does after an unmount.
            rclone.kill9()
            attempt("umount", "--lazy", root)


def wait_for_upload(job: Job, key: str, content: bytes) -> None:
    wait_until(f"{key} is uploaded", lambda: key in job.keys(key) and job.read(key) == content)


def write_files(job: Job, root: Path) -> dict[str, bytes]:
    """Returns the contents by path, once the bucket has them."""
    files = {"sub/large": job.content(3 * MIB), f"sub/{AWKWARD_NAME}": b"small", "zero": b"", "deleted": b"x"}
    (root / "sub").mkdir()
    for name, content in files.items():
        (root / name).write_bytes(content)
    for name, content in files.items():
        wait_for_upload(job, name, content)

    with (root / "sub/large").open("r+b") as file:
        file.seek(MIB)
        file.write(b"edit")
    files["sub/large"] = files["sub/large"][:MIB] + b"edit" + files["sub/large"][MIB + 4 :]
    wait_for_upload(job, "sub/large", files["sub/large"])

    (root / "deleted").unlink()
    del files["deleted"]
    (root / "sub").rename(root / "moved")
    (root / "empty").mkdir()
    (root / "link").symlink_to("zero")
    wait_for_upload(job, "link.rclonelink", b"zero")
    return {name.replace("sub/", "moved/"): content for name, content in files.items()}


def check_limits(job: Job, first: Path, second: Path) -> None:
    job.expect.equal("the mode after chmod 700", (second / "zero").stat().st_mode & 0o100, 0)
    job.expect.equal("the owner after chown", (second / "zero").stat().st_uid, os.getuid())
    with job.expect.raises("a hard link", OSError):
        (first / "hard").hardlink_to(first / "zero")
    with job.expect.raises("an extended attribute", OSError):
        os.setxattr(first / "zero", "user.name", b"value")
    with (first / "zero").open() as one, (second / "zero").open() as other:
        fcntl.flock(one, fcntl.LOCK_EX)
        # This would raise if the mounts shared their locks.
        fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)


def run(job: Job) -> None:
    with mounted(job, "first", job.endpoints[0]) as first:
        files = write_files(job, first)
        (first / "zero").chmod(0o700)
        os.chown(first / "zero", 1234, 1234)
        with mounted(job, "second", job.endpoints[1]) as second:
            names = sorted(str(path.relative_to(second)) for path in second.rglob("*"))
            job.expect.equal("the paths in another mount", names, sorted([*files, "moved", "empty", "link"]))
            for name, content in files.items():
                job.expect.same_bytes(f"{name} in another mount", (second / name).read_bytes(), content)
            job.expect.equal("the symbolic link's target", (second / "link").readlink(), Path("zero"))
            check_limits(job, first, second)
