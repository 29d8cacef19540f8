"""Uploads a video in Chromium with the guide's page, through its nginx and three servers, amid faults.

    scripts/check resumable-upload [--megabytes 1000]

Connections are cut, the page is reloaded, and the leader and the upload's primary are killed and restarted. Exit 1
unless the file is intact, at most a tenth was sent twice, the page's <video> can seek in it, and tuspy resumes an
upload too. Needs chromium, chromedriver, nginx, npm and ffmpeg.
"""

import argparse
import contextlib
import hashlib
import json
import os
import socket
import time
from pathlib import Path
from urllib.request import Request, urlopen

from guide_site import guide_site, server_flags
from tusclient.client import TusClient

from browser import Browser
from dulse_process import Dulse
from entry import positive, run_check
from launcher import reserve_port, run, wait_until
from process import ScriptError
from servers import get_json, say
from tcp_proxy import TcpProxy, chunks, disconnect

VIDEO_S = 60
LIMIT_S = 300
# Like the service's unit.
RESTART_DELAY_S = 2
SEEK = f"""
const video = document.querySelector('video');
video.currentTime = {VIDEO_S - 10};
return new Promise(resolve => video.onseeked = video.onerror = () => resolve([video.currentTime, video.videoWidth]));
"""


class Network(TcpProxy):
    """Counts what the browser sends, and can cut its connections."""

    def __init__(self, upstream_port: int) -> None:
        super().__init__(upstream_port)
        self.sent_bytes = 0
        self._clients: set[socket.socket] = set()

    def relay(self, source: socket.socket, destination: socket.socket) -> None:
        is_client = source.getsockname()[1] == self.port
        self._clients |= {source} if is_client else set()
        for chunk in chunks(source):
            self.sent_bytes += len(chunk) if is_client else 0
            destination.sendall(chunk)

    def cut(self) -> None:
        for client in self._clients.copy():
            disconnect(client)


def make_video(megabytes: int) -> Path:
    rate = megabytes * 8_000_000 // VIDEO_S
    source = ("-f", "lavfi", "-i", f"testsrc=duration={VIDEO_S}:size=320x240:rate=10", "-pix_fmt", "yuv420p")
    padded = ("-b:v", str(rate), "-minrate", str(rate), "-maxrate", str(rate), "-bufsize", str(rate // 10))
    codec = ("-c:v", "libx264", "-x264-params", "nal-hrd=cbr:keyint=10")
    run("ffmpeg", "-v", "error", *source, *codec, *padded, "video.mp4")
    return Path("video.mp4").resolve()


def restart(server: Dulse, role: str) -> None:
    say(f"kill {role}")
    server.crash()
    time.sleep(RESTART_DELAY_S)
    server.start()


def primary_of(fid: str, servers: list[Dulse]) -> Dulse:
    """Only the primary has the upload's reminder."""
    return next(server for server in servers if any(server.directory.glob(f"**/drafts/{fid}.*")))


def upload_amid_faults(browser: Browser, network: Network, servers: list[Dulse], video: Path) -> str:
    site, size_bytes = f"http://127.0.0.1:{network.port}", video.stat().st_size

    def choose_file() -> None:
        browser.open(site)
        browser.type("input", str(video))

    def await_share(share: float) -> None:
        wait_until(f"{share:.0%} is sent", lambda: network.sent_bytes > share * size_bytes, LIMIT_S)

    choose_file()
    for share in (0.1, 0.2, 0.3):
        await_share(share)
        say("cut the connections")
        network.cut()
    fid = browser.run("return Object.values(localStorage).map(JSON.parse).find(link => link.fid).fid")
    await_share(0.4)
    say("reload the page")
    choose_file()
    await_share(0.55)
    restart(next(it for it in servers if get_json(it.master, "/cluster/status")["IsLeader"]), "the leader")
    await_share(0.75)
    restart(primary_of(fid, servers), "the primary")
    browser.wait("the video is shown", "return document.querySelector('video').readyState > 0", LIMIT_S)
    repeated = network.sent_bytes / size_bytes - 1
    say(f"{size_bytes:,} bytes are uploaded, and {repeated:.1%} more were sent")
    if repeated > 0.1:
        raise ScriptError("too much was sent twice")
    return str(fid)


def require_content(url: str, path: Path) -> None:
    with urlopen(url, timeout=LIMIT_S) as response, path.open("rb") as file:
        if hashlib.file_digest(response, "sha256").digest() != hashlib.file_digest(file, "sha256").digest():
            raise ScriptError(f"{url} differs from {path.name}")


def upload_with_tuspy(site: str) -> None:
    path = Path("other.mp4")
    path.write_bytes(os.urandom(5_000_000))
    with urlopen(Request(f"{site}/link/video", method="POST"), timeout=LIMIT_S) as response:
        link = json.load(response)
    client, metadata = TusClient(f"http:{link['uploadUrl']}"), {"filename": path.name, "filetype": "video/mp4"}
    first = client.uploader(str(path), chunk_size=1 << 20, metadata=metadata)
    first.upload(stop_at=2 << 20)
    client.uploader(str(path), url=first.url, chunk_size=1 << 20).upload()
    require_content(f"{site}/view/{link['fid']}", path)
    say("tuspy resumes an upload")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=positive(int), default=1000)
    megabytes = parser.parse_args().megabytes
    os.chdir(os.environ["SCRATCH"])
    video, port = make_video(megabytes), reserve_port()
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(Network(port))
        flags = server_flags(network.port)
        servers = [Dulse(Path.cwd() / f"server{number}", *flags) for number in range(3)]
        for server in servers:
            server.flags.append(f"--peers={','.join(peer.master for peer in servers)}")
            server.launch()
            stack.callback(server.crash)
        wait_until("the servers are ready", lambda: all(server.is_ready() for server in servers), LIMIT_S)
        stack.enter_context(guide_site(port, servers[0].master_port, [server.volume_port for server in servers]))
        browser = stack.enter_context(contextlib.closing(Browser()))
        fid = upload_amid_faults(browser, network, servers, video)
        if (shown := browser.run(SEEK)) != [VIDEO_S - 10, 320]:
            raise ScriptError(f"after a seek, the video's time and width are {shown}")
        say("the video seeks by its download link")
        require_content(f"http://127.0.0.1:{network.port}/view/{fid}", video)
        say("the file is intact")
        upload_with_tuspy(f"http://127.0.0.1:{network.port}")


if __name__ == "__main__":
    run_check(main)
