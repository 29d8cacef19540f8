"""Has each tool create a bucket, store a directory or a table in it, and read that back."""

import argparse
import hashlib
import os
from pathlib import Path
from urllib.parse import urlsplit

from job import MIB, REGION, Job, chosen
from tool_installation import install_tools

from launcher import run as command

FILES = Path("files")
SIZES = {"empty": 0, "small": 1000, "sub/a b+c": 100_000, "sub/long": 20 * MIB}
ODD_KEYS = ["a/b", "a/b/c", "x//y", "tail/", "+ %25&=?#", "Grüße/日本語/שלום", "k" * 1024]
ROWS = 100_000


def expect_restored(job: Job, directory: str) -> None:
    def digests(root: Path) -> dict[Path, str]:
        files = filter(Path.is_file, root.rglob("*"))
        return {file.relative_to(root): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}

    job.expect.equal(f"the files from {directory}", digests(Path(directory)), digests(FILES))


def use_awscli(job: Job) -> None:
    command("aws", "s3", "mb", "s3://awscli")
    command("aws", "s3", "sync", FILES, "s3://awscli/files")
    command("aws", "s3", "sync", "s3://awscli/files", "awscli")
    expect_restored(job, "awscli")
    command("aws", "s3", "mv", "s3://awscli/files/small", "s3://awscli/moved")
    command("aws", "s3", "rb", "--force", "s3://awscli")


def use_boto3(job: Job) -> None:
    for key in ODD_KEYS:
        job.s3.put_object(Bucket=job.bucket, Key=key, Body=key.encode(), Metadata={"of": "me"})
    job.expect.equal("the odd keys", job.keys(), sorted(ODD_KEYS, key=str.encode))
    for key in ODD_KEYS:
        found = job.s3.get_object(Bucket=job.bucket, Key=key)
        job.expect.equal(key, (found["Body"].read(), found["Metadata"]), (key.encode(), {"of": "me"}))
    job.s3.upload_file(FILES / "sub/long", job.bucket, "long")
    job.s3.download_file(job.bucket, "long", "long")
    job.expect.same_bytes("a download in parts", Path("long").read_bytes(), (FILES / "sub/long").read_bytes())
    job.expect.contains("aws s3 ls", command("aws", "s3", "ls", "--recursive", f"s3://{job.bucket}"), "日本語")
    job.expect.contains("rclone lsf", command("rclone", "lsf", "-R", "--files-only", f"d:{job.bucket}"), "日本語")


def use_rclone(job: Job) -> None:
    command("rclone", "copy", FILES, "d:rclone")
    command("rclone", "check", FILES, "d:rclone")
    command("rclone", "sync", "d:rclone", "rclone")
    expect_restored(job, "rclone")
    command("rclone", "purge", "d:rclone")


def use_s5cmd(job: Job) -> None:
    s5cmd = ["s5cmd", f"--endpoint-url={job.endpoints[0]}"]
    command(*s5cmd, "mb", "s3://s5cmd")
    command(*s5cmd, "cp", f"{FILES}/", "s3://s5cmd/files/")
    command(*s5cmd, "cp", "s3://s5cmd/files/*", "s5cmd/")
    expect_restored(job, "s5cmd")
    command(*s5cmd, "rm", "s3://s5cmd/*")
    command(*s5cmd, "rb", "s3://s5cmd")


def use_s3cmd(job: Job) -> None:
    address = urlsplit(job.endpoints[0]).netloc
    s3cmd = ["s3cmd", "--no-ssl", f"--host={address}", f"--host-bucket={address}", f"--region={REGION}"]
    s3cmd += [f"--access_key={job.key.access_key}", f"--secret_key={job.key.secret_key}"]
    command(*s3cmd, "mb", "s3://s3cmd")
    command(*s3cmd, "sync", f"{FILES}/", "s3://s3cmd/files/")
    Path("s3cmd").mkdir()
    command(*s3cmd, "sync", "s3://s3cmd/files/", "s3cmd/")
    expect_restored(job, "s3cmd")
    command(*s3cmd, "rb", "--recursive", "--force", "s3://s3cmd")


def use_restic(job: Job) -> None:
    restic = ["restic", "--insecure-no-password", f"--repo=s3:{job.endpoints[0]}/restic"]
    command(*restic, "init")
    command(*restic, "backup", ".", cwd=FILES)
    command(*restic, "check", "--read-data")
    command(*restic, "restore", "latest", "--target=restic")
    expect_restored(job, "restic")


def use_duplicity(job: Job) -> None:
    job.s3.create_bucket(Bucket="duplicity")
    flags = ["--no-encryption", "--s3-endpoint-url", job.endpoints[0], "--s3-region-name", REGION]
    command("duplicity", "full", *flags, FILES, "boto3+s3://duplicity/files")
    command("duplicity", "restore", *flags, "boto3+s3://duplicity/files", "duplicity")
    expect_restored(job, "duplicity")


def use_duckdb(job: Job) -> None:
    import duckdb  # type: ignore[import-not-found]
    from fsspec.implementations.arrow import ArrowFSWrapper  # type: ignore[import-not-found]
    from pyarrow.fs import S3FileSystem

    arrow = S3FileSystem(
        access_key=job.key.access_key,
        secret_key=job.key.secret_key,
        endpoint_override=job.endpoints[0],
        region=REGION,
        allow_bucket_creation=True,
    )
    arrow.create_dir("duckdb")
    connection = duckdb.connect()
    connection.register_filesystem(ArrowFSWrapper(arrow))
    connection.execute(f"COPY (SELECT range AS n FROM range({ROWS})) TO 's3://duckdb/n.parquet'")
    (total,) = connection.execute("SELECT sum(n) FROM 's3://duckdb/n.parquet'").fetchone()
    job.expect.equal("DuckDB's sum", total, sum(range(ROWS)))


CLIENTS = {
    "awscli": use_awscli,
    "boto3": use_boto3,
    "rclone": use_rclone,
    "s5cmd": use_s5cmd,
    "s3cmd": use_s3cmd,
    "restic": use_restic,
    "duplicity": use_duplicity,
    "duckdb": use_duckdb,
}


def prepare(options: argparse.Namespace) -> None:
    # rclone also lists the keys that boto3 has stored.
    install_tools(["rclone", *chosen(options.client, CLIENTS)])


def run(job: Job) -> None:
    (FILES / "sub").mkdir(parents=True)
    for name, size in SIZES.items():
        (FILES / name).write_bytes(job.content(size))
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENV_AUTH": "true", "ENDPOINT": job.endpoints[0]}
    os.environ.update({f"RCLONE_CONFIG_D_{name}": value for name, value in remote.items()})
    for name in chosen(job.options.client, CLIENTS):
        with job.part(name):
            CLIENTS[name](job)
