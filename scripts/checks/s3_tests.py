"""Ceph's S3 tests against `dulse server`, and SeaweedFS for comparison."""

import argparse
import json
import os
import re
import subprocess
import sys
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from postgres import Postgres  # noqa: E402
from s3_tests_reasons import check_reasons  # noqa: E402
from s3_tests_website import DOMAIN, PORT_VARIABLE  # noqa: E402
from servers import ScriptError, free_port, say  # noqa: E402
from weed_process import fid_server  # noqa: E402

FILES = ["s3tests/functional/test_s3.py", "s3tests/functional/test_headers.py"]
WEBSITE_FILE = "s3tests/functional/test_s3_website.py"
# What needs other clouds, a clock that runs faster, or is no part of S3.
SELECTED = " and ".join(
    f"not {mark}"
    for mark in (
        "fails_on_aws", "lifecycle_expiration", "lifecycle_transition", "cloud_transition", "cloud_restore",
        "bucket_logging", "s3select", "sns",
    )
)
USERS = ["s3 main", "s3 alt", "s3 tenant", "iam", "iam root", "iam alt root"]
MASTER_KEYS = ["default", "testkey-1", "testkey-2"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tests")
    parser.add_argument("--weed", action="store_true")
    parser.add_argument("--postgres", action="store_true")
    parser.add_argument("--only", default="")
    parser.add_argument("--website", action="store_true")
    options = parser.parse_args()
    if options.website:
        if options.weed:
            parser.error("SeaweedFS has no website port")
        os.environ[PORT_VARIABLE] = str(free_port())
        os.environ["PYTHONPATH"] += os.pathsep + HERE
    if options.postgres:
        with Postgres(Path(os.environ["SCRATCH"], "postgres")) as postgres:
            passed, failed = run("dulse", options, [f"--catalog-url={postgres.create_database('dulse')}"])
    else:
        passed, failed = run("dulse", options)
    say(f"dulse: {len(passed)} of {len(passed) + len(failed)} pass")
    if options.weed:
        theirs, others = run("weed", options)
        say(f"SeaweedFS: {len(theirs)} of {len(theirs) + len(others)} pass")
        say("only SeaweedFS: " + " ".join(sorted(theirs - passed)))
    mismatches = check_reasons(passed, failed, is_complete=not (options.only or options.website))
    if mismatches:
        sys.exit(1)


def run(kind, options, catalog_flags=()):
    """The names of the tests that pass, and of those that do not."""
    users = {user: (f"{user.replace(' ', '-')}-key", f"{user.replace(' ', '-')}-secret") for user in USERS}
    flags = [f"--s3-key-file={create_key_file()}", *catalog_flags] if kind == "dulse" else []
    ports = [f"--s3-website={os.environ[PORT_VARIABLE]}", f"--s3-website-domain={DOMAIN}"] if options.website else []
    server = fid_server(kind, Path(os.environ["SCRATCH"], kind), *flags, *ports)
    if kind == "weed":
        server.serve_s3(users.values())
    users["s3 main"] = server.key
    with server:
        server.wait_for_s3()
        if kind == "dulse":
            for user in USERS[1:]:
                key = json.loads(subprocess.run(
                    [os.environ["DULSE"], "s3", "key", "add", "--json", f"--master={server.master}", *flags],
                    check=True, stdout=subprocess.PIPE,
                ).stdout)
                users[user] = key["access_key"], key["secret_key"]
        return run_tests(server, users, options)


def create_key_file():
    path = os.path.join(os.environ["SCRATCH"], "master-keys")
    for name in MASTER_KEYS:
        command = [os.environ["DULSE"], "s3", "master-key", "add", f"--key-file={path}", name]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return path


def run_tests(server, users, options):
    config = os.path.join(os.environ["SCRATCH"], f"{server.name}.conf")
    with open(config, "w", encoding="ascii") as file:
        file.write(f"[DEFAULT]\nhost = 127.0.0.1\nport = {server.s3_port}\nis_secure = False\nssl_verify = False\n")
        file.write(f"s3website_domain = {DOMAIN}\n[fixtures]\nbucket prefix = test-{{random}}-\n")
        for user, (key, secret) in users.items():
            file.write(f"[{user}]\naccess_key = {key}\nsecret_key = {secret}\nuser_id = {key}\n"
                       f"display_name = {key}\nemail = {key}@example.com\napi_name = us-east-1\n"
                       "tenant = tenant\n")
    # Two tests spend nearly a minute of CPU on comparing what they have read.
    command = [sys.executable, "-m", "pytest", "-q", "-rA", "--tb=short", "--timeout=300", "-m", SELECTED]
    command += ["-p", "s3_tests_website", WEBSITE_FILE] if options.website else FILES
    if options.only:
        command += ["-k", options.only]
    log = os.path.join(os.getenv("KEEP") or os.getenv("CHECK_CACHE") or os.environ["SCRATCH"],
                       f"s3-tests-{server.name}.log")
    with open(log, "w", encoding="utf-8") as output:
        subprocess.run(command, cwd=options.tests, env={**os.environ, "S3TEST_CONF": config},
                       stdout=output, stderr=output, check=False)
    with open(log, encoding="utf-8") as output:
        lines = output.read()
    named = {
        word: set(re.findall(rf"^{word} \S+::(test_\S+)", lines, re.MULTILINE))
        for word in ("PASSED", "FAILED", "ERROR")
    }
    if not any(named.values()):
        raise ScriptError(f"no test ran:\n{lines[-2000:]}")
    failed = named["FAILED"] | named["ERROR"]
    return named["PASSED"] - failed, failed


if __name__ == "__main__":
    main()
