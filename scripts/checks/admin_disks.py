"""Free space, a balance and backups on the admin pages, with a file system for each disk. Call `isolate` first."""

import contextlib
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from admin_operator import Operator, require

from browser import Browser
from dulse_process import Dulse
from launcher import run, wait_until
from process import ScriptError
from servers import get_json, request, say

MIB = 1 << 20
SMALL_MIB, LARGE_MIB, RESERVE_MIB, VOLUME_MIB, STORED_MIB = 200, 400, 20, 8, 90
UNIT_MIB = {"B": 1 / MIB, "KB": 1 / 1024, "MB": 1, "GB": 1024}
# A balance ends within 5 % of the disks, or when no whole volume would help.
BALANCED_PERCENT = 5 + 100 * VOLUME_MIB // SMALL_MIB
USED_PERCENT = "return [...document.querySelectorAll('#machines .disks progress')].map(bar => bar.value)"


@contextlib.contextmanager
def file_system(path: Path, size_mib: int) -> Iterator[Path]:
    path.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={size_mib}m", "tmpfs", path)
    try:
        yield path
    finally:
        run("umount", "--lazy", path)


def server_on(disk: Path, name: str, *flags: str, role: str = "volume") -> Dulse:
    """Its log is not on the disk."""
    return Dulse(disk.parent / name, f"--dir={disk / name}", f"--min-free-space={RESERVE_MIB}MB", *flags, role=role)


def expect_left(operator: Operator, *disks: Path) -> None:
    """The page must promise what the file systems have above their reserves, to within a volume on each."""

    def agrees() -> bool:
        number, unit = operator.text("#space b").split()
        shown_mib = float(number) * UNIT_MIB[unit]
        free_mib = sum(shutil.disk_usage(disk).free / MIB - RESERVE_MIB for disk in disks)
        if not -1 <= free_mib - shown_mib <= VOLUME_MIB * len(disks):
            raise ScriptError(f"the page shows {shown_mib:.0f} MiB, and the disks have {free_mib:.0f}")
        say(f"{operator.scheme}: {shown_mib:.0f} MiB left on the page, and {free_mib:.0f} on the disks")
        return True

    wait_until("the space left for new data is true", agrees)


def store(master: str) -> tuple[str, bytes]:
    content = os.urandom(MIB)
    status, _, body = request(master, "POST", "/submit", content, {"Content-Type": "application/octet-stream"})
    require(status == 201, f"an upload succeeds: {status} {body!r}")
    return json.loads(body)["fid"], content


def balance(operator: Operator, server: Dulse, added: Dulse) -> None:
    before = operator.browser.run(USED_PERCENT)
    require(max(before) - min(before) > 2 * BALANCED_PERCENT, f"the page shows one full and one empty disk: {before}")
    operator.press("Balance the volume servers")
    operator.submit(access=server.key[0], secret=server.key[1])
    operator.confirm(f"from {server.volume} to {added.volume}", "are balanced")
    is_even = f"const [a, b] = (() => {{ {USED_PERCENT} }})(); return Math.abs(a - b) <= {BALANCED_PERCENT} && [a, b]"
    after, _ = operator.browser.wait("both disks are equally full", is_even, 60)
    say(f"{operator.scheme}: a balance took the disks from {before} to {after} % used")
    operator.picture("balanced")


def backups(operator: Operator, server: Dulse, shared: Path, separate: Path) -> None:
    operator.await_text("#health .answer", "one copy, no backup")
    server.admin("backup", "create", shared / "backup", "--name=beside")
    operator.await_text("#backup", "but it shares a file system with the data")
    require(operator.text("#health .answer") == "one copy, no backup", "a backup beside the data does not count")
    operator.examine("a backup beside the data")
    server.admin("backup", "create", separate / "backup", "--name=elsewhere")
    operator.await_text("#health .answer", "healthy")
    shown = operator.text("#health")
    require("The last backup is" in shown, f"the page shows the backup's age: {shown}")
    require("shares" not in shown and "dulse backup create" not in shown, f"the page asks for no backup: {shown}")
    say(f"{operator.scheme}: only the backup on another file system made the cluster healthy")


def check(scheme: str, pictures: Path | None) -> None:
    with contextlib.ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=os.environ["SCRATCH"])))
        sizes = {"small": SMALL_MIB, "large": LARGE_MIB, "spare": SMALL_MIB}
        small, large, spare = (stack.enter_context(file_system(scratch / name, size)) for name, size in sizes.items())
        server = stack.enter_context(server_on(small, "first", f"--volume-size-limit={VOLUME_MIB}MB", role="server"))
        browser = stack.enter_context(contextlib.closing(Browser()))
        operator = Operator(browser, f"http://{server.master}", scheme, pictures)
        browser.open(f"{operator.origin}/ui")
        operator.examine("the cluster page")
        expect_left(operator, small)
        files = dict(store(server.master) for _ in range(STORED_MIB))
        expect_left(operator, small)

        added = stack.enter_context(server_on(large, "added", f"--master={server.master}"))
        expect_left(operator, small, large)
        require("share" not in operator.text("#space"), "separate file systems are not called shared")
        with server_on(large, "neighbour", f"--master={server.master}") as neighbour:
            operator.await_text("#space", "2 volume servers share disk space")
            expect_left(operator, small, large)
        server.admin("cluster", "forget", neighbour.volume, "--yes")
        browser.wait("two disks are shown", f"{USED_PERCENT}.length === 2", 60)

        balance(operator, server, added)
        for fid, content in files.items():
            holder = get_json(server.master, f"/dir/lookup?volumeId={fid}")["locations"][0]["url"]
            require(request(holder, "GET", f"/{fid}")[2] == content, f"{fid} is intact")
        backups(operator, server, large, spare)
        errors = browser.hear()[0]
        require(not errors, f"no script errors: {errors}")
