"""pgBackRest archives WAL and backs up a PostgreSQL server over TLS, and restores it to a point in time."""

import contextlib
import json
import os
import shutil
from collections.abc import Iterator

from job import REGION, Job

import launcher
from launcher import wait_until
from postgres import SUPERUSER, Postgres
from process import ScriptError

DIGEST = "SELECT count(*), md5(string_agg(id || note, '' ORDER BY id)) FROM notes"


class PgBackRest:
    """Runs as the server's user, who needs its own copies of the binary and the CA file."""

    def __init__(self, job: Job, server: Postgres) -> None:
        self.job, self.server = job, server
        self.program = shutil.copy(job.program, job.directory / "pgbackrest")
        assert job.cluster.ca_file
        self.ca_file = shutil.copy(job.cluster.ca_file, job.directory)
        self.settings = job.directory / "pgbackrest.conf"
        self.command = [str(self.program), f"--config={self.settings}", "--stanza=main"]
        self.use_server(0)

    def use_server(self, number: int) -> None:
        self.settings.write_text(f"""
[global]
repo1-type=s3
repo1-path=/backups
repo1-s3-bucket={self.job.bucket}
repo1-s3-endpoint={self.job.endpoints[number]}
repo1-storage-ca-file={self.ca_file}
repo1-s3-uri-style=path
repo1-s3-region={REGION}
repo1-s3-key={self.job.key.access_key}
repo1-s3-key-secret={self.job.key.secret_key}
repo1-retention-full=1
repo1-bundle=y
compress-type=lz4
process-max=2
start-fast=y
archive-timeout=300
log-level-file=off
lock-path={self.server.directory}/lock
spool-path={self.server.directory}/spool

[main]
pg1-path={self.server.directory}/data
pg1-port={self.server.port}
pg1-socket-path={self.server.directory}
""")

    def __call__(self, *arguments: str, secret_key: str | None = None) -> str:
        environment = os.environ | {"PGPASSWORD": self.server.credentials.split(":")[1]}
        if secret_key:
            environment["PGBACKREST_REPO1_S3_KEY_SECRET"] = secret_key
        return launcher.run(*self.command, *arguments, env=environment, user=SUPERUSER, group=SUPERUSER, cwd="/")

    def backups(self) -> list[dict[str, str]]:
        return list(json.loads(self("info", "--output=json"))[0]["backup"])


def run(job: Job) -> None:
    server = Postgres(job.directory / "postgres")
    pgbackrest = PgBackRest(job, server)
    server.settings = {
        "unix_socket_directories": str(server.directory),
        "archive_mode": "on",
        "archive_command": " ".join([*pgbackrest.command, "archive-push", "%p"]),
    }
    with running(server):
        pgbackrest("stanza-create")
        server.sql("CREATE TABLE notes (id int, note text)")
        # More than a part of 5 MiB after compression.
        insert(server, 1, 200_000)
        pgbackrest("backup", "--type=full")
        insert(server, 200_001, 201_000)
        pgbackrest("backup", "--type=incr")
        insert(server, 201_001, 202_000)
        expected = server.sql(DIGEST)
        server.sql("SELECT pg_create_restore_point('before_the_mistake')")
        server.sql("DROP TABLE notes")
        pgbackrest("check")
    job.expect.equal("backups", [backup["type"] for backup in pgbackrest.backups()], ["full", "incr"])
    job.expect_multipart(largest_object(job))

    pgbackrest.use_server(1)
    shutil.rmtree(server.directory / "data")
    pgbackrest("restore", "--type=name", "--target=before_the_mistake", "--target-action=promote")
    with running(server):
        wait_until("recovery ends", lambda: server.sql("SELECT pg_is_in_recovery()") == "f", 300)
        job.expect.equal("the restored table", server.sql(DIGEST), expected)
        pgbackrest.use_server(2)
        pgbackrest("backup", "--type=full")
    (backup,) = pgbackrest.backups()
    labels = {key.split("/")[3] for key in job.keys("backups/backup/main/2")}
    job.expect.equal("stored backups after the first two expired", labels, {backup["label"]})

    check_errors(job, pgbackrest, backup["label"])
    pgbackrest("stop")
    pgbackrest("stanza-delete")
    job.expect.equal("objects after stanza-delete", job.keys(), [])
    job.expect_no_open_uploads()


def check_errors(job: Job, pgbackrest: PgBackRest, label: str) -> None:
    with job.expect.raises("a wrong secret", ScriptError, "failed with 403"):
        pgbackrest("repo-ls", secret_key=job.wrong_key.secret_key)
    verify = ("verify", "--output=text", "--verbose")
    job.expect.contains("verifying the repository", pgbackrest(*verify), "status: ok")
    job.s3.delete_object(Bucket=job.bucket, Key=largest_object(job, f"backups/backup/main/{label}/"))
    job.expect.contains("verifying it without one file", pgbackrest(*verify), "status: error")
    shutil.rmtree(pgbackrest.server.directory / "data")
    with job.expect.raises("restoring without that file", ScriptError, "missing file"):
        pgbackrest("restore")


@contextlib.contextmanager
def running(server: Postgres) -> Iterator[None]:
    """After a failure the server is killed, because a shutdown would wait for the archiver."""
    server.start()
    try:
        yield
        server.stop()
    finally:
        server.kill9()


def insert(server: Postgres, first: int, last: int) -> None:
    server.sql(f"INSERT INTO notes SELECT id, md5(id::text) FROM generate_series({first}, {last}) id")


def largest_object(job: Job, prefix: str = "") -> str:
    entries = job.s3.list_objects_v2(Bucket=job.bucket, Prefix=prefix)["Contents"]
    return str(max(entries, key=lambda entry: entry["Size"])["Key"])
