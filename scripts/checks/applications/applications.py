"""Has pinned, unmodified applications do their jobs on three servers, and verifies the results and the errors.

    scripts/check applications [NAME...] [--client NAME]... [--transport NAME]... [--prefix PREFIX]... [--minio]

The names are mountpoint, mc, opentofu, delta-lake, pgbackrest, registry, s3fs, smart-open, pyarrow, cloudpathlib,
obstore and django, whose settings are in docs/reference/s3.md; rclone-mount, which needs FUSE and follows
docs/reference/migrate-from-seaweedfs.md; and those below.
Without a name, all of them run.

    website   the AWS CLI publishes a site from MkDocs and a single-page application, and Chromium visits them
    tools     the AWS CLI, boto3, rclone, s5cmd, s3cmd, restic, duplicity and DuckDB store data and read it back
    sdks      four AWS SDKs, minio-py and mc, with default settings, over each --transport of http, tls and nginx
    listings  every client pages through 1,100 keys under each --prefix with special characters; `mixed` has all
    minio-go  its functional tests, over http, or with --transport tls, which adds those of SSE-C

--client selects among the clients of tools, sdks and listings. The last three have a server of their own. For the last
two, --minio makes that MinIO, to tell whose fault a failure is.

Needs root, iproute2, openssl, micromamba, PostgreSQL, Node.js, Go, a JDK, Maven, nginx, curl, chromedriver, and Debian
12's package lists. After the installation, everything runs in a network namespace that has only loopback. MC, MINIO,
PGBACKREST and DOCKER_REGISTRY name binaries to use instead of the pinned ones.
"""

import argparse
import contextlib
import importlib
import multiprocessing
import os
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import use_listings
import use_minio_go
import use_rclone_mount
import use_sdks
import use_tools
import use_website
from application_cluster import ApplicationCluster, running_cluster
from job import Job, chosen

import installers
from entry import run_check
from isolation import isolate
from programs import find_program

# OpenTofu has needed more than ten minutes on an overloaded machine.
JOB_LIMIT_S = 1800


@dataclass(frozen=True)
class Application:
    """`module` has a function `run(job)`. `install` returns the application's binary, if it is not a Python package."""

    module: str
    install: Callable[[], Path] | None = None
    needs_tls: bool = False
    # Installs and builds the clients that the options select.
    prepare: Callable[[argparse.Namespace], None] | None = None


APPLICATIONS = {
    "mountpoint": Application("use_mountpoint"),
    "mc": Application("use_mc", installers.mc),
    "opentofu": Application("use_opentofu", installers.opentofu),
    "delta-lake": Application("use_delta_lake"),
    "pgbackrest": Application("use_pgbackrest", installers.pgbackrest, needs_tls=True),
    "registry": Application("use_registry", installers.registry),
    "s3fs": Application("use_s3fs"),
    "smart-open": Application("use_smart_open"),
    "pyarrow": Application("use_pyarrow"),
    "cloudpathlib": Application("use_cloudpathlib"),
    "obstore": Application("use_obstore"),
    "django": Application("use_django"),
    "rclone-mount": Application("use_rclone_mount", prepare=use_rclone_mount.prepare),
    "website": Application("use_website", prepare=use_website.prepare),
    "tools": Application("use_tools", prepare=use_tools.prepare),
    "sdks": Application("use_sdks", prepare=use_sdks.prepare),
    "listings": Application("use_listings", prepare=use_listings.prepare),
    "minio-go": Application("use_minio_go", use_minio_go.build),
}


def do_job(name: str, program: Path | None, cluster: ApplicationCluster, options: argparse.Namespace) -> None:
    """The body of a child process, whose environment has nothing of the caller's AWS settings."""
    os.setpgid(0, 0)
    started, log_start = time.monotonic(), cluster.access_log_position()
    job = Job(name, program, cluster, options)
    os.environ.clear()
    os.environ.update(job.environment)
    os.chdir(job.directory)
    with job.part(name):
        job.s3.create_bucket(Bucket=job.bucket)
        importlib.import_module(APPLICATIONS[name].module).run(job)
    requests = cluster.requests_since(log_start)
    job.expect.equal("requests that got status 500", [entry for entry in requests if entry["status"] == 500], [])
    counts = f"{job.expect.met} expectations met, {job.expect.violated} violated"
    print(f"{name}: {counts}; {len(requests)} requests in {time.monotonic() - started:.0f} s", flush=True)
    sys.exit(1 if job.expect.violated else 0)


def passes(name: str, program: Path | None, cluster: ApplicationCluster, options: argparse.Namespace) -> bool:
    """Runs a job in a process group of its own, so that one that hangs can be ended with all that it started."""
    child = multiprocessing.get_context("fork").Process(target=do_job, args=(name, program, cluster, options))
    child.start()
    assert child.pid is not None
    try:
        child.join(JOB_LIMIT_S)
        if child.exitcode is None:
            print(f"FAILED {name} did not finish within {JOB_LIMIT_S} s", flush=True)
        elif child.exitcode < 0:
            print(f"FAILED {name} was ended by {signal.Signals(-child.exitcode).name}", flush=True)
        return child.exitcode == 0
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
        child.join()


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check applications")
    parser.add_argument("names", nargs="*", metavar="NAME")
    for repeatable in ("--client", "--transport", "--prefix"):
        parser.add_argument(repeatable, action="append")
    parser.add_argument("--minio", action="store_true")
    options = parser.parse_intermixed_args()
    names = chosen(options.names, APPLICATIONS)
    for name in names:
        if prepare := APPLICATIONS[name].prepare:
            prepare(options)
    if options.minio:
        find_program("minio")
    programs = {name: install() for name in names if (install := APPLICATIONS[name].install)}
    scratch = Path(os.environ["SCRATCH"])
    isolate(scratch)
    failed = []
    for tls in (False, True):
        if group := [name for name in names if APPLICATIONS[name].needs_tls == tls]:
            with running_cluster(scratch / ("tls" if tls else "http"), tls) as cluster:
                failed += [name for name in group if not passes(name, programs.get(name), cluster, options)]
    print(f"{len(names) - len(failed)} of {len(names)} applications passed")
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    run_check(main)
