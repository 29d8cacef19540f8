"""cloudpathlib gives objects the interface of pathlib."""

from typing import Any

from botocore.exceptions import ClientError
from cloudpathlib import S3Client
from cloudpathlib.exceptions import DirectoryNotEmptyError
from job import AWKWARD_NAME, MIB, Job

from aws_clients import Credentials


def run(job: Job) -> None:
    root, other = bucket_path(job, 0, job.key), bucket_path(job, 1, job.key)
    files = {"large": job.content(9 * MIB), f"sub/{AWKWARD_NAME}": b"small", "sub/empty": b""}
    source, target = job.directory / "source", job.directory / "target"
    (source / "sub").mkdir(parents=True)
    for name, content in files.items():
        (source / name).write_bytes(content)
    (root / "tree").upload_from(source)
    job.expect_multipart("tree/large")
    (other / "tree").download_to(target)
    for name, content in files.items():
        job.expect_stored(f"tree/{name}", content)
        job.expect.same_bytes(f"the download of {name}", (target / name).read_bytes(), content)

    entries = {path.name: path.is_dir() for path in (other / "tree").iterdir()}
    job.expect.equal("a directory's entries", entries, {"large": False, "sub": True})
    job.expect.equal("a glob", [path.key for path in other.rglob("*.txt")], [f"tree/sub/{AWKWARD_NAME}"])
    (root / "tree/sub" / AWKWARD_NAME).rename(root / "renamed")
    with (other / "renamed").open("a") as file:
        file.write(" and more")
    # Touching copies an object onto itself.
    (root / "renamed").touch()
    job.expect_stored("renamed", b"small and more")

    job.expect.equal("a missing file exists", (root / "missing").exists(), False)
    with job.expect.raises("reading a missing file", FileNotFoundError):
        (root / "missing").read_bytes()
    with job.expect.raises("creating a file that exists", FileExistsError):
        (root / "renamed").touch(exist_ok=False)
    with job.expect.raises("removing a directory with files", DirectoryNotEmptyError):
        (root / "tree").rmdir()
    with job.expect.raises("deleting with a read-only key", ClientError, "AccessDenied"):
        (bucket_path(job, 0, job.read_only_key) / "renamed").unlink()

    (root / "tree").rmtree()
    job.expect.equal("objects after rmtree", job.keys(), ["renamed"])


def bucket_path(job: Job, server: int, key: Credentials) -> Any:
    client = S3Client(
        endpoint_url=job.endpoints[server], aws_access_key_id=key.access_key, aws_secret_access_key=key.secret_key
    )
    return client.CloudPath(f"s3://{job.bucket}")
