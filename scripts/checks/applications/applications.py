"""Has pinned, unmodified applications do their jobs on three servers, and verifies the results and the errors.

    scripts/check applications [NAME...]

The names are mountpoint, mc, opentofu, delta-lake, pgbackrest, registry, s3fs, smart-open, pyarrow, cloudpathlib,
obstore and django. Without a name, all of them run. docs/s3-applications.md gives their settings.

Needs root, iproute2, openssl, micromamba, PostgreSQL, and Debian 12's package lists. After the installation, everything
runs in a network namespace that has only loopback. MC, PGBACKREST and DOCKER_REGISTRY name binaries to use instead of
the pinned ones.
"""

import argparse
import contextlib
import importlib
import multiprocessing
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from application_cluster import ApplicationCluster, running_cluster
from job import Job

import installers
from entry import run_check
from isolation import isolate

# OpenTofu has needed more than ten minutes on an overloaded machine.
JOB_LIMIT_S = 1800


@dataclass(frozen=True)
class Application:
    """`module` has a function `run(job)`. `install` returns the application's binary, if it is not a Python package."""

    module: str
    install: Callable[[], Path] | None = None
    needs_tls: bool = False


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
}


def do_job(name: str, program: Path | None, cluster: ApplicationCluster) -> None:
    """The body of a child process, whose environment has nothing of the caller's AWS settings."""
    os.setpgid(0, 0)
    started, log_start = time.monotonic(), cluster.access_log_position()
    job = Job(name, program, cluster)
    os.environ.clear()
    os.environ.update(job.environment)
    os.chdir(job.directory)
    try:
        job.s3.create_bucket(Bucket=job.bucket)
        importlib.import_module(APPLICATIONS[name].module).run(job)
    except Exception:
        job.expect.fail(f"{name} stopped early: {traceback.format_exc(limit=4)}")
    requests = cluster.requests_since(log_start)
    job.expect.equal("requests that got status 500", [entry for entry in requests if entry["status"] == 500], [])
    counts = f"{job.expect.met} expectations met, {job.expect.violated} violated"
    print(f"{name}: {counts}; {len(requests)} requests in {time.monotonic() - started:.0f} s", flush=True)
    sys.exit(1 if job.expect.violated else 0)


def passes(name: str, program: Path | None, cluster: ApplicationCluster) -> bool:
    """Runs a job in a process group of its own, so that one that hangs can be ended with all that it started."""
    child = multiprocessing.get_context("fork").Process(target=do_job, args=(name, program, cluster))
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
    names = list(dict.fromkeys(parser.parse_args().names or APPLICATIONS))
    if unknown := [name for name in names if name not in APPLICATIONS]:
        parser.error(f"unknown application {unknown[0]!r}: choose from {', '.join(APPLICATIONS)}")
    programs = {name: install() for name in names if (install := APPLICATIONS[name].install)}
    scratch = Path(os.environ["SCRATCH"])
    isolate(scratch)
    failed = []
    for tls in (False, True):
        if group := [name for name in names if APPLICATIONS[name].needs_tls == tls]:
            with running_cluster(scratch / ("tls" if tls else "http"), tls) as cluster:
                failed += [name for name in group if not passes(name, programs.get(name), cluster)]
    print(f"{len(names) - len(failed)} of {len(names)} applications passed")
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    run_check(main)
