"""Uses a containerized dulse from the host, and from a second container."""

import html
import re
import shutil
import sys
from pathlib import Path
from urllib.parse import urljoin, urlsplit

import images
import readme
from commands import ROOT, SCRATCH, curl, expect, run

WORK = SCRATCH / "client"


def readme_from_host(server: str) -> None:
    run("bash", "-c", _script(server, "127.0.0.1"), cwd=WORK)


def readme_from_container(server: str, network: str, host: str) -> None:
    script = _script(server, host)
    mounts = images.machine_mounts(WORK, Path(sys.prefix), Path(sys.base_prefix))
    environment = [f"--env=PATH={sys.prefix}/bin:/usr/bin", "--env=AWS_EC2_METADATA_DISABLED=true"]
    options = ["--rm", f"--network={network}", f"--workdir={WORK}", *mounts, *environment]
    run("podman", "run", *options, images.CLIENT_IMAGE, "bash", "-c", script)


def put_and_get(network: str, host: str) -> None:
    script = "dulse get $(dulse put /etc/passwd | awk '{print $1}') -o /data/copy; cmp /data/copy /etc/passwd"
    options = ["--rm", f"--network={network}", f"--env=DULSE_MASTER={host}", "--entrypoint=sh"]
    run("podman", "run", *options, images.IMAGE, "-ec", script)


def follow_links() -> set[str]:
    """Opens every path that can be reached from the status page, and returns their URLs."""
    pending, seen = ["http://127.0.0.1:9333/ui"], set()
    while pending:
        url = pending.pop()
        if (path := url.partition("?")[0]) in seen:
            continue
        seen.add(path)
        for link in re.findall(r'<a [^>]*href="([^"#]+)', curl(url)):
            target = urljoin(url, html.unescape(link))
            expect(f"the host of a link on {url}", urlsplit(target).hostname, "127.0.0.1")
            pending.append(target)
    return seen


def _script(server: str, host: str) -> str:
    WORK.mkdir(exist_ok=True)
    shutil.copy(ROOT / "README.md", WORK)
    exports = run("podman", "exec", server, "dulse", "s3", "env", "--endpoint", f"http://{host}:8333")
    (WORK / "s3.env").write_text(exports)
    return readme.client_script(host, s3_env="cat s3.env")
