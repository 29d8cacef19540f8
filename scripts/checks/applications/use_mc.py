"""MinIO's client undoes uploads and deletions in a versioned bucket."""

from urllib.parse import urlsplit

from job import AWKWARD_NAME, Job

from minio_client import Alias, Mc
from process import ScriptError


def run(job: Job) -> None:
    keys = {"one": job.key, "two": job.key, "reader": job.read_only_key}
    aliases = {
        name: Alias(urlsplit(endpoint).netloc, key.access_key, key.secret_key)
        for (name, key), endpoint in zip(keys.items(), job.endpoints, strict=True)
    }
    mc = Mc(str(job.program), job.directory / "mc", aliases)
    one, two = f"one/{job.bucket}", f"two/{job.bucket}"

    def upload(key: str, content: bytes) -> None:
        (job.directory / "upload").write_bytes(content)
        mc.run("cp", str(job.directory / "upload"), f"{one}/{key}")

    def contents(prefix: str) -> dict[str, bytes]:
        return {key.removeprefix(prefix): job.read(key) for key in job.keys(prefix)}

    upload("unversioned", b"kept")
    with job.expect.raises("undo without versioning", ScriptError, "versioned"):
        mc.run("undo", f"{two}/unversioned")
    job.expect_stored("unversioned", b"kept")
    mc.run("version", "enable", one)

    upload("single/file", b"first")
    upload("single/file", b"second")
    mc.run("rm", f"{one}/single/file")
    mc.run("undo", f"{two}/single/file")
    job.expect.equal("after undoing a deletion", contents("single/"), {"file": b"second"})
    with job.expect.raises("undo with a read-only key", ScriptError):
        mc.run("undo", f"reader/{job.bucket}/single/file")
    mc.run("undo", f"{two}/single/file")
    job.expect.equal("after undoing an overwrite", contents("single/"), {"file": b"first"})

    # mc takes the first entry of each key in a listing of versions for its latest change.
    before = {"a": b"a", AWKWARD_NAME: b"awkward", "m": b"m", "z": b"z"}
    for name, content in before.items():
        upload(f"tree/{name}", content)
    upload("tree/a", b"overwritten")
    upload("tree/m", b"overwritten")
    upload("tree/new", b"new")
    mc.run("rm", f"{one}/tree/z", f"{one}/tree/{AWKWARD_NAME}")
    changed = contents("tree/")
    mc.run("undo", "--recursive", "--force", "--dry-run", f"{two}/tree/")
    job.expect.equal("after a dry run", contents("tree/"), changed)
    mc.run("undo", "--recursive", "--force", f"{two}/tree/")
    job.expect.equal("after undoing the last change of each object", contents("tree/"), before)

    upload("twice/file", b"first")
    mc.run("rm", f"{one}/twice/file")
    upload("twice/file", b"second")
    mc.run("undo", "--last=2", f"{two}/twice/file")
    job.expect.equal("after undoing an upload and a deletion", contents("twice/"), {"file": b"first"})

    mc.run("rb", "--force", one)
    buckets = [bucket["Name"] for bucket in job.s3.list_buckets()["Buckets"]]
    job.expect.equal("the bucket exists after mc rb", job.bucket in buckets, False)
