"""Runs minio-go's functional tests against one server.

Fails unless the tests that do not pass are exactly those in use_minio_go.toml. The results of a run with --minio are
kept for later runs to compare with.
"""

import json
import os
import subprocess
import tomllib
from pathlib import Path

from job import Job

from dulse_process import Dulse, new_master_keys
from process import ScriptError
from programs import find_program
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Certificates, Endpoint, Minio

MODULE, VERSION = "github.com/minio/minio-go/v7", "v7.4.1"
SUITE_LIMIT_S = 1800
# The failures of each test. Some names are reported several times, for different cases.
Results = dict[str, list[str]]


def build() -> Path:
    program = Path(os.environ["CHECK_CACHE"]) / f"functional-tests-{VERSION}"
    if not program.exists():
        module = json.loads(subprocess.check_output(["go", "mod", "download", "-json", f"{MODULE}@{VERSION}"]))
        command = ["go", "build", "-o", str(program), "functional_tests.go"]
        subprocess.run(command, cwd=module["Dir"], env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    return program


def run_suite(program: Path, port: int, tls: Certificates | None, kms: bool, scratch: Path, log: Path) -> None:
    env = {
        # Without SERVER_ENDPOINT the suite addresses MinIO's public server.
        "SERVER_ENDPOINT": f"127.0.0.1:{port}",
        "ACCESS_KEY": ACCESS_KEY,
        "SECRET_KEY": SECRET_KEY,
        "AWS_EC2_METADATA_DISABLED": "true",
        "ENABLE_HTTPS": "1" if tls else "0",
        "SSL_CERT_FILE": str(tls.ca) if tls else "",
        "ENABLE_KMS": "1" if kms else "0",
        "MINT_MODE": "full",
        "RUN_ON_FAIL": "1",
        "TMPDIR": str(scratch),
    }
    partial = log.with_suffix(".partial")
    with partial.open("wb") as output:
        subprocess.run([program], env=env, cwd=scratch, stdout=output, timeout=SUITE_LIMIT_S, check=True)
    partial.replace(log)


def read_results(log: Path) -> Results:
    """The suite skips a test at a 501; that counts as a failure."""
    results: Results = {}
    for line in log.read_text(encoding="utf-8").splitlines():
        entry = json.loads(line) if line.startswith("{") else {}
        if "status" not in entry:
            continue
        name = entry["name"].removeprefix("minio-go: ")
        cause = ": ".join(str(entry[field]) for field in ("status", "alert", "message", "error") if field in entry)
        results.setdefault(name, []).extend([] if entry["status"] == "PASS" else [cause])
    if not results:
        raise ScriptError(f"{log} has no test results")
    return results


def judge(job: Job, results: Results, minio_results: Results) -> None:
    groups = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
    expected = {test: (reason, text) for reason, tests in groups.items() for test, text in tests.items()}
    for name, failures in results.items():
        comparison = f" (MinIO {'fails' if minio_results[name] else 'passes'})" if name in minio_results else ""
        if failures and name in expected and all(expected[name][1] in failure for failure in failures):
            print(f"expected  {name}{comparison}: {expected[name][0]}")
        elif failures or name in expected:
            cause = "; ".join(failures) or "passes, but is listed as an expected failure"
            job.expect.fail(f"{name}{comparison}: {cause[:1000]}")
        else:
            job.expect.met += 1


def run(job: Job) -> None:
    scratch, cache, is_minio = job.directory, Path(os.environ["CHECK_CACHE"]), job.options.minio
    tls = Certificates(scratch / "certificates") if "tls" in (job.options.transport or ()) else None
    suffix = f"{VERSION}-{'https' if tls else 'http'}.jsonl"
    minio_log = cache / f"minio-{suffix}"
    log = minio_log if is_minio else cache / f"dulse-{suffix}"
    server: Endpoint
    if is_minio:
        server = Minio(scratch / "minio", find_program("minio"), tls)
    else:
        server = Dulse(scratch / "dulse", settings=new_master_keys(scratch / "keys"), tls=tls)
    with server:
        run_suite(job.program, server.s3_port, tls, not is_minio, scratch, log)
    results = read_results(log)
    print(f"{sum(not failures for failures in results.values())} of {len(results)} tests pass; details are in {log}")
    if not is_minio:
        judge(job, results, read_results(minio_log) if minio_log.exists() else {})
