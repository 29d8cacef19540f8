"""Runs a check in namespaces of its own, so that container runtimes leave nothing on the machine.

Inside there is no route to any other network, and every process and mount ends with the check.
"""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from commands import SCRATCH, program, run, wait_until

from process import ScriptError

INSIDE = "CHECK_IN_SANDBOX"
CGROUPS = Path("/sys/fs/cgroup")
# By default a cgroup competes for the CPU like one thread, but a check has about a dozen busy processes.
CPU_SHARES = 12 * 1024
HOST_NAME = "node"
HOST_ADDRESS = "10.200.0.1"


def enter(prepare: Callable[[], None]) -> None:
    """Calls `prepare`, which may download, and runs the script again in the sandbox. Returns only there."""
    if INSIDE in os.environ:
        _mount_file_systems()
        _create_network()
        return
    if os.geteuid():
        raise ScriptError("this check needs root")
    prepare()
    namespaces = ["--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid"]
    command = ["unshare", *namespaces, "--kill-child", "--mount-proc", str(program("catatonit")), "--"]
    with _nested_cgroups():
        status = subprocess.call([*command, sys.executable, *sys.argv], env=_environment())
    sys.exit(status)


def replace_file(path: str, text: str) -> None:
    """Only the sandbox sees the new content."""
    replacement = SCRATCH / path.replace("/", "_")
    replacement.write_text(text)
    run("mount", "--bind", replacement, path)


def _environment() -> dict[str, str]:
    """Has none of the user's endpoints, contexts and credentials."""
    kept = ("SCRATCH", "CHECK_CACHE", "DULSE", "PYTHONPATH", "PYTHONDONTWRITEBYTECODE")
    (SCRATCH / "home").mkdir()
    return {name: os.environ[name] for name in kept if name in os.environ} | {
        INSIDE: "1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "CARGO_HOME": os.environ.get("CARGO_HOME", str(Path.home() / ".cargo")),
        "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(Path.home() / ".rustup")),
        "HOME": str(SCRATCH / "home"),
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
    }


def _v1_cgroups() -> dict[str, Path]:
    """This process's cgroups by their controllers. Empty under cgroup v2."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {names: CGROUPS / names.removeprefix("name=") / path[1:] for _, names, path in entries if names}


@contextlib.contextmanager
def _nested_cgroups() -> Iterator[None]:
    """Keeps the containers under the caller's limits, and removes their cgroups afterwards."""
    nested = [parent / SCRATCH.name for parent in _v1_cgroups().values()]
    for cgroup in nested:
        cgroup.mkdir()
        for setting in ("cpuset.cpus", "cpuset.mems"):
            if (cgroup / setting).exists():
                (cgroup / setting).write_text((cgroup.parent / setting).read_text())
        if (cgroup / "cpu.shares").exists():
            (cgroup / "cpu.shares").write_text(str(CPU_SHARES))
        (cgroup / "cgroup.procs").write_text(str(os.getpid()))
    try:
        yield
    finally:
        for cgroup in nested:
            (cgroup.parent / "cgroup.procs").write_text(str(os.getpid()))
            # After an interrupt, their processes take a moment to die.
            wait_until("the cgroups are empty", partial(run, "find", cgroup, "-type", "d", "-delete"))


def _mount_file_systems() -> None:
    # Tools look cgroups up in the mount table, so the machine's must leave this namespace's copy of it.
    run("umount", "--lazy", "/sys")
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "-t", "tmpfs" if _v1_cgroups() else "cgroup2", "cgroup", CGROUPS)
    for names, path in _v1_cgroups().items():
        path.mkdir()
        run("mount", "-t", "cgroup", "-o", f"none,{names}" if "=" in names else names, "cgroup", path)
    # Before /run is hidden, where this may link to.
    replace_file("/etc/resolv.conf", f"nameserver {HOST_ADDRESS}\n")
    replace_file("/etc/hosts", f"127.0.0.1 localhost\n{HOST_ADDRESS} {HOST_NAME}\n")
    for directory in ("/run", "/dev/shm"):
        run("mount", "-t", "tmpfs", "tmpfs", directory)
    for directory in ("/var/lib", "/var/log", "/var/tmp"):
        private = SCRATCH / directory[1:]
        private.mkdir(parents=True)
        run("mount", "--bind", private, directory)
    # unshare has detached these mounts from the machine's, so they are shared only with containers.
    run("mount", "--make-rshared", "/")


def _create_network() -> None:
    socket.sethostname(HOST_NAME)
    run("ip", "link", "set", "lo", "up")
    # Runtimes expect a default route. This one ends at a bridge without ports.
    run("ip", "link", "add", "uplink", "up", "type", "bridge")
    run("ip", "address", "add", f"{HOST_ADDRESS}/24", "dev", "uplink")
    run("ip", "route", "add", "default", "dev", "uplink")
