"""The web application of the guide and its nginx, on other ports."""

import contextlib
import os
import re
import secrets
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from launcher import Process, reserve_port, run
from process import ScriptError
from s3_endpoints import responds

ROOT = Path(__file__).resolve().parents[2]
NGINX = """
daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy;
    fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    include site.conf;
}
"""
UPPY_URL = re.compile(r"https://releases\.transloadit\.com/uppy/v([\d.]+)/uppy\.min\.mjs")


def file_of_guide(name: str, ports: dict[int, int]) -> str:
    """The file that the guide writes, with other ports."""
    guide = (ROOT / "docs/guide/web-application.md").read_text()
    found = re.search(rf"cat > \S*{re.escape(name)} <<'EOF'\n(.*?)^EOF$", guide, re.DOTALL | re.MULTILINE)
    if not found:
        raise ScriptError(f"the guide no longer writes {name}")
    return re.sub("|".join(map(str, ports)), lambda port: str(ports[int(port[0])]), found[1])


def server_flags(public_port: int) -> list[str]:
    """Creates the secrets in the current directory, and returns the guide's flags."""
    secret_flags = {"admin-token": "admin.token", "jwt-signing-key": "write.key", "jwt-read-signing-key": "read.key"}
    for name in secret_flags.values():
        Path(name).touch(0o600)
        Path(name).write_text(secrets.token_hex(20))
    flags = [f"--{flag}-file={Path(name).resolve()}" for flag, name in secret_flags.items()]
    return [*flags, "--public-collections=avatars", f"--public-url=127.0.0.1:{public_port}/files"]


def uppy_bundle(version: str) -> Path:
    """The first call may download it."""
    directory = Path(os.environ["CHECK_CACHE"], f"uppy-{version}")
    bundle = directory / "package/dist/uppy.min.mjs"
    if not bundle.exists():
        directory.mkdir(parents=True, exist_ok=True)
        run("npm", "pack", "--silent", f"uppy@{version}", cwd=directory)
        run("tar", "xzf", f"uppy-{version}.tgz", cwd=directory)
    return bundle


@contextlib.contextmanager
def guide_site(port: int, master_port: int, volume_ports: Sequence[int]) -> Iterator[None]:
    """Runs in the current directory. nginx also serves the page's Uppy."""
    ports = {9333: master_port, 8080: volume_ports[0], 8000: port, 3000: reserve_port()}
    application, here = file_of_guide("app.py", ports), Path.cwd()
    if not (uppy := UPPY_URL.search(application)):
        raise ScriptError("the guide's page no longer imports Uppy")
    Path("app.py").write_text(application.replace(uppy[0], "/uppy.mjs"))
    bundle = f"location = /uppy.mjs {{ default_type text/javascript; alias {uppy_bundle(uppy[1])}; }}"
    site = file_of_guide("dulse.conf", ports).replace("/var/cache/", "")
    upstream = re.compile(rf"server 127.0.0.1:{volume_ports[0]}(.*;)")
    site = upstream.sub(lambda line: "".join(f"server 127.0.0.1:{each}{line[1]}" for each in volume_ports), site)
    Path("site.conf").write_text(site.replace("location / {", f"{bundle} location / {{"))
    Path("nginx.conf").write_text(NGINX)
    with (
        Process(here / "app.log", [sys.executable, "app.py"]),
        Process(here / "nginx.log", ["nginx", "-e", "stderr", "-p", here, "-c", "nginx.conf"]) as nginx,
    ):
        nginx.wait_until("the site responds", lambda: responds(f"http://127.0.0.1:{port}"))
        yield
