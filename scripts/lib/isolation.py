"""Confines a check, and all that it starts, to a loopback interface of its own.

Third-party clients have public endpoints as defaults. After `isolate` they cannot reach them.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path

from process import ScriptError

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000


def isolate(scratch: Path, host_names: Iterable[str] = ()) -> None:
    """Enters new network and mount namespaces, where `host_names` resolve to loopback. Call before any thread."""
    uid, gid = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET | (CLONE_NEWUSER if uid else 0)):
        cause = os.strerror(ctypes.get_errno())
        raise ScriptError(f"cannot create namespaces: {cause}; run as root or enable user namespaces")
    if uid:
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")):
            Path("/proc/self", name).write_text(text)
    hosts = scratch / "hosts"
    hosts.write_text("".join(f"127.0.0.1 {name}\n" for name in ("localhost", *host_names)))
    # Without this, the bind mount would propagate to the machine.
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def add_host_names(scratch: Path, addresses: Mapping[str, str]) -> None:
    """After `isolate`, makes more names resolve."""
    with (scratch / "hosts").open("a") as hosts:
        hosts.writelines(f"{address} {name}\n" for name, address in addresses.items())


def set_host_names(scratch: Path, addresses: Mapping[str, str]) -> None:
    """After `isolate`, replaces all names but localhost. No lookup meanwhile sees an empty file."""
    text = "".join(f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **addresses}.items())
    # The file is bind-mounted, so it cannot be replaced by a rename.
    with (scratch / "hosts").open("r+") as hosts:
        hosts.write(text.ljust((scratch / "hosts").stat().st_size, "\n"))
