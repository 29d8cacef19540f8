"""s3fs, the fsspec file system that pandas, Dask and xarray use. It maps error codes and messages to OSErrors."""

from typing import Any

from job import AWKWARD_NAME, MIB, Job
from s3fs import S3FileSystem
from s3fs.utils import FileExpired

from aws_clients import Credentials

BLOCK_SIZE = 5 * MIB


def run(job: Job) -> None:
    fs, root = connect(job.endpoints[0], job.key), job.bucket
    large = job.content(2 * BLOCK_SIZE + 1)
    with fs.open(f"{root}/tree/large", "wb") as file:
        file.write(large)
    job.expect_multipart("tree/large")
    # An append to a large file copies it as the first part.
    with fs.open(f"{root}/tree/large", "ab") as file:
        file.write(b"tail")
    job.expect_stored("tree/large", large + b"tail")
    fs.pipe(f"{root}/tree/sub/{AWKWARD_NAME}", b"small")
    fs.touch(f"{root}/tree/empty")

    other = connect(job.endpoints[1], job.key)
    job.expect.equal("the end of a file", other.cat_file(f"{root}/tree/large", start=-4), b"tail")
    with other.open(f"{root}/tree/large") as file:
        file.seek(BLOCK_SIZE - 2)
        job.expect.equal("a read after a seek", file.read(4), large[BLOCK_SIZE - 2 : BLOCK_SIZE + 2])
    job.expect.equal("an empty file", other.cat_file(f"{root}/tree/empty"), b"")
    job.expect.equal("a glob", other.glob(f"{root}/**/*.txt"), [f"{root}/tree/sub/{AWKWARD_NAME}"])
    job.expect.equal("du", other.du(f"{root}/tree"), len(large) + len(b"tail") + len(b"small"))

    fs.setxattr(f"{root}/tree/empty", colour="blue")
    job.expect.equal("an extended attribute", other.getxattr(f"{root}/tree/empty", "colour"), "blue")
    # A recursive `mv` fails with any store: it copies directories as if they were objects.
    fs.copy(f"{root}/tree", f"{root}/moved", recursive=True)
    fs.rm(f"{root}/tree", recursive=True)
    job.expect.equal("after a move", job.keys(), ["moved/empty", "moved/large", f"moved/sub/{AWKWARD_NAME}"])

    check_errors(job, fs)
    check_versions(job)
    job.expect_no_open_uploads()


def check_errors(job: Job, fs: Any) -> None:
    root, raises = job.bucket, job.expect.raises
    with raises("reading a missing file", FileNotFoundError):
        fs.cat_file(f"{root}/missing")
    with raises("listing a missing bucket", FileNotFoundError):
        fs.ls("missing-bucket")
    with raises("removing a bucket with files", OSError, "not empty"):
        fs.rmdir(root)
    with raises("a wrong secret", PermissionError):
        connect(job.endpoints[0], job.wrong_key).ls(root)
    with raises("writing with a read-only key", PermissionError):
        connect(job.endpoints[0], job.read_only_key).pipe(f"{root}/refused", b"x")

    job.put("taken", b"first")
    with raises("creating a file that exists", FileExistsError):
        fs.pipe_file(f"{root}/taken", b"second", mode="create")
    with raises("opening it exclusively", FileExistsError), fs.open(f"{root}/taken", "xb") as file:
        file.write(b"second")
    job.expect_stored("taken", b"first")
    with raises("reading a file that was replaced while open", FileExpired), fs.open(f"{root}/taken") as file:
        job.put("taken", b"other")
        file.read()

    with raises("a failing transaction", InterruptedError), fs.transaction:
        with fs.open(f"{root}/discarded", "wb") as file:
            file.write(job.content(BLOCK_SIZE + 1))
        raise InterruptedError
    job.expect.equal("its file", job.keys("discarded"), [])


def check_versions(job: Job) -> None:
    fs, path = connect(job.endpoints[1], job.key, version_aware=True), f"{job.bucket}/versioned"
    fs.make_bucket_versioned(job.bucket)
    for content in (b"first", b"second"):
        fs.pipe(path, content)
    contents = [fs.cat_file(path, version_id=version["VersionId"]) for version in fs.object_version_info(path)]
    job.expect.equal("versions", contents, [b"second", b"first"])


def connect(endpoint: str, key: Credentials, version_aware: bool = False) -> Any:
    return S3FileSystem(
        endpoint_url=endpoint,
        key=key.access_key,
        secret=key.secret_key,
        default_block_size=BLOCK_SIZE,
        version_aware=version_aware,
        use_listings_cache=False,
    )
