"""Runs minio-go's functional tests against one server.

    scripts/check s3-minio-go [--tls] [--minio PROGRAM]

Fails unless the tests that do not pass are exactly those in s3_minio_go.toml. --tls uses HTTPS, which adds the SSE-C
tests. --minio runs the suite against that MinIO server instead, and keeps the results for later runs to compare with.
Needs Go, openssl, iproute2, and root or user namespaces: the suite runs without a route to any other host.
"""

import argparse
import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

from dulse_process import Dulse, new_master_keys
from entry import run_check
from isolation import isolate
from process import ScriptError
from s3_endpoints import Certificates, Endpoint, Minio
from s3_server import ACCESS_KEY, SECRET_KEY

MODULE, VERSION = "github.com/minio/minio-go/v7", "v7.4.1"
SUITE_LIMIT_S = 1800
# The failures of each test. Some names are reported several times, for different cases.
Results = dict[str, list[str]]


def build(cache: Path) -> Path:
    program = cache / f"functional-tests-{VERSION}"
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


def matches_expectations(results: Results, minio_results: Results) -> bool:
    groups = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
    expected = {test: (reason, text) for reason, tests in groups.items() for test, text in tests.items()}
    matches = True
    for name, failures in results.items():
        comparison = f" (MinIO {'fails' if minio_results[name] else 'passes'})" if name in minio_results else ""
        if failures and name in expected and all(expected[name][1] in failure for failure in failures):
            print(f"expected  {name}{comparison}: {expected[name][0]}")
        elif failures or name in expected:
            cause = "; ".join(failures) or "passes, but is listed as an expected failure"
            print(f"FAILED    {name}{comparison}: {cause[:1000]}")
            matches = False
    return matches


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--minio", metavar="PROGRAM")
    options = parser.parse_args()
    scratch, cache = Path(os.environ["SCRATCH"]), Path(os.environ["CHECK_CACHE"])
    program = build(cache)
    isolate(scratch)
    tls = Certificates(scratch / "certificates") if options.tls else None
    suffix = f"{VERSION}-{'https' if tls else 'http'}.jsonl"
    minio_log = cache / f"minio-{suffix}"
    server: Endpoint
    if options.minio:
        log, server = minio_log, Minio(scratch / "minio", options.minio, tls)
    else:
        log, server = (
            cache / f"dulse-{suffix}",
            Dulse(scratch / "dulse", settings=new_master_keys(scratch / "keys"), tls=tls),
        )
    with server:
        run_suite(program, server.s3_port, tls, not options.minio, scratch, log)
    results = read_results(log)
    print(f"{sum(not failures for failures in results.values())} of {len(results)} tests pass; details are in {log}")
    if not options.minio and not matches_expectations(results, read_results(minio_log) if minio_log.exists() else {}):
        sys.exit(1)


if __name__ == "__main__":
    run_check(main)
