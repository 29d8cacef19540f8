"""Replaces a real MinIO on its own volume by changing the image's name and one variable, and goes back."""

import hashlib
import json
import re
from functools import partial
from pathlib import Path

import images
import minio_contents
from commands import CACHE, SCRATCH, expect, passed, program, run, start, wait_until
from minio_contents import ROOT_KEY, Facts, observe, outcome, root_client, root_mc, status_of

from aws_clients import client
from event_webhook import Webhook
from process import ScriptError

MINIO, DULSE = "localhost/real-minio", images.MINIO_VARIANT
FILE = SCRATCH / "replacement/compose.json"
DATA = FILE.with_name("data")
OWN = DATA / ".dulse"
CONTAINER = "replacement-minio-1"


def check() -> None:
    with Webhook(SCRATCH) as hook:
        _check(hook)


def _check(hook: Webhook) -> None:
    images.stand_in(MINIO, [], 'ENTRYPOINT ["minio"]', "ENV MINIO_UPDATE=off", files={"bin/minio": program("minio")})
    DATA.mkdir(parents=True)
    _serve(MINIO)
    root_mc().run("admin", "config", "set", "store", "notify_webhook:stored", f"endpoint={hook.url}")
    _serve(MINIO)
    minio_contents.fill()
    _subscribe()
    on_minio = observe()
    _kill()
    files = _files_of_minio()
    versions = sum(name.startswith("version ") for name in on_minio)
    passed(f"MinIO was filled with {versions} versions through mc and boto3, and killed")

    _check_refusal(files)
    _check_interrupted_import()
    _serve(DULSE, DULSE_IMPORT_MINIO="true")
    _expect_same("after the import", observe(), on_minio)
    passed("the import resumes, and every version, setting and key reads as on MinIO")
    on_dulse = _check_writes()
    wait_until("the write's event arrives", lambda: any("documents/new" in str(it.message) for it in hook.take()))
    _subscribe()
    passed("MinIO's stored webhook gets events, and a script can add its rule again")
    _kill()
    _expect_same("MinIO's files after the import", _files_of_minio(), files)
    passed(f"MinIO's {len(files)} files and directories have their former checksums, modes and times")

    _check_return_without_writes(on_minio, on_dulse)
    _check_return_with_writes(on_dulse)
    run("docker-compose", "--file", FILE, "down", "--timeout=1")


def _subscribe() -> None:
    rule = ["store/documents", "arn:minio:sqs::stored:webhook", "--event=put", "--prefix=new"]
    root_mc().run("event", "add", "--ignore-existing", *rule)


def _check_refusal(files: Facts) -> None:
    _expect_refusal("DULSE_IMPORT_MINIO=true", r"\b5 buckets", r"needs about \d")
    expect("whether a refused start creates a directory", OWN.exists(), False)
    _expect_same("MinIO's files after a refused start", _files_of_minio(), files)
    passed("without the variable, dulse names it, the data and the space that it needs, and writes nothing")


def _check_interrupted_import() -> None:
    s3 = root_client()
    # At full speed the import ends within two seconds, which may be before these requests.
    _up(DULSE, {"DULSE_IMPORT_MINIO": "true"}, cpus=0.1)
    wait_until("the import has stored data", lambda: any(path.stat().st_size > 4096 for path in OWN.glob("*.dat")))
    expect("liveness during the import", status_of("/minio/health/live"), 200)
    expect("a listing during the import", outcome(s3.list_buckets), 503)
    expect("a write during the import", outcome(partial(s3.put_object, Bucket="documents", Key="early")), 503)
    for path in ("/site/sample", "/readyz", "/minio/health/cluster", "/minio/health/ready"):
        expect(f"{path} during the import", status_of(path), 503)
    _kill()
    passed("during the import dulse is live, but not ready, and serves no request")


def _check_writes() -> Facts:
    """Returns what dulse has afterwards."""
    client("s3", minio_contents.ADDRESS, minio_contents.USER).put_object(Bucket="documents", Key="new", Body=b"new")
    reader = client("s3", minio_contents.ADDRESS, minio_contents.SERVICE_ACCOUNT)
    expect("a read-only key's write", outcome(partial(reader.put_object, Bucket="documents", Key="new")), 403)
    root_client().delete_object(Bucket="site", Key="media/1.png")
    root_client().delete_bucket(Bucket="unused")
    root_client().create_bucket(Bucket="later")
    on_dulse = observe()
    _kill()
    _serve(DULSE, DULSE_IMPORT_MINIO="true")
    _expect_same("after a start that still has the variable", observe(), on_dulse)
    passed("imported keys write as their policies allow, and a restart brings back nothing that was deleted")
    return on_dulse


def _check_return_without_writes(on_minio: Facts, on_dulse: Facts) -> None:
    own = _describe(list(OWN.rglob("*")))
    _serve(MINIO)
    _expect_same("on MinIO again", observe(), on_minio)
    run("podman", "stop", CONTAINER)
    _expect_same("dulse's files after MinIO ran", _describe(list(OWN.rglob("*"))), own)
    passed(f"MinIO serves its former data again, and neither lists nor touches {OWN.name}")
    _serve(DULSE)
    _expect_same("on dulse again", observe(), on_dulse)
    passed("after a MinIO that took no writes, dulse starts without the variable")


def _check_return_with_writes(on_dulse: Facts) -> None:
    _serve(MINIO)
    root_client().put_object(Bucket="site", Key="media/2.png", Body=b"only on MinIO")
    _kill()
    files = _files_of_minio()
    _expect_refusal("has changed since", DULSE_IMPORT_MINIO="true")
    advice = r"DULSE_IMPORT_MINIO=(accept-\w{8})"
    value = re.findall(advice, _expect_refusal("has changed since", advice))[0]
    _serve(DULSE, DULSE_IMPORT_MINIO=value)
    _expect_same("after accepting MinIO's change", observe(), on_dulse)
    _expect_same("MinIO's files after accepting its change", _files_of_minio(), files)
    passed("after a MinIO that took a write, dulse starts only with the value that it names")

    _serve(MINIO)
    root_client().delete_object(Bucket="site", Key="media/3.png")
    _kill()
    _expect_refusal("has changed since", DULSE_IMPORT_MINIO=value)
    passed("that value does not cover a later change")


def _up(image: str, variables: dict[str, str], cpus: float = 0) -> None:
    service = {
        "image": image,
        "command": "server /data --console-address :9001",
        "environment": {"MINIO_ROOT_USER": ROOT_KEY.access_key, "MINIO_ROOT_PASSWORD": ROOT_KEY.secret_key} | variables,
        # That of the sandbox, where the webhook listens.
        "network_mode": "host",
        "volumes": ["./data:/data"],
        "cpus": cpus,
    }
    FILE.write_text(json.dumps({"services": {"minio": service}}))
    run("docker-compose", "--file", FILE, "down")
    run("docker-compose", "--file", FILE, "up", "--detach")


def _serve(image: str, **variables: str) -> None:
    _up(image, variables)
    wait_until(f"{image} is ready", lambda: _has_exited() or status_of("/minio/health/cluster") == 200, limit_s=600)
    if _has_exited():
        raise ScriptError(f"{image} has exited:\n{_log()}")


def _has_exited() -> bool:
    return run("podman", "inspect", "--format={{.State.Running}}", CONTAINER).strip() == "false"


def _kill() -> None:
    run("podman", "kill", CONTAINER)
    run("podman", "wait", CONTAINER)


def _log() -> str:
    start(CONTAINER, "podman", "logs", CONTAINER).wait()
    return (CACHE / f"{CONTAINER}.log").read_text()


def _expect_refusal(*patterns: str, **variables: str) -> str:
    """Returns the log."""
    _up(DULSE, variables)
    status, log = int(run("podman", "wait", CONTAINER, limit_s=180)), _log()
    if status == 0 or not all(re.search(pattern, log) for pattern in patterns):
        raise ScriptError(f"expected a failure with {patterns}, found the status {status} and:\n{log}")
    return log


def _files_of_minio() -> Facts:
    return _describe([path for path in DATA.rglob("*") if ".dulse" not in path.relative_to(DATA).parts[0]])


def _describe(paths: list[Path]) -> Facts:
    def describe(path: Path) -> object:
        checksum = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else None
        return checksum, path.stat().st_mode, path.stat().st_mtime_ns

    return {str(path.relative_to(DATA)): describe(path) for path in paths}


def _expect_same(what: str, found: Facts, expected: Facts) -> None:
    names = [name for name in expected | found if found.get(name) != expected.get(name)]
    if names:
        lines = [f"{name}: expected {expected.get(name)!r}, found {found.get(name)!r}" for name in names[:10]]
        raise ScriptError("\n".join([f"{what}, {len(names)} of {len(expected)} differ:", *lines]))
