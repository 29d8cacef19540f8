"""Runs the guide's web application and its nginx, and uploads a picture by a link in Chromium.

    scripts/check upload-link

Exit 1 if the upload fails, if the link then replaces or deletes the file, if a thumbnail's colours differ from those
of its Display P3 original, or if one of 150 concurrent thumbnails fails. Needs chromium, chromedriver and nginx.
"""

import base64
import contextlib
import json
import os
import re
import secrets
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from browser import Browser
from dulse_process import Dulse
from entry import run_check
from launcher import Process, reserve_port
from process import ScriptError
from s3_endpoints import responds
from servers import request, say

ROOT = Path(__file__).resolve().parents[2]
PICTURE = ROOT / "docs/pictures/cluster.png"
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
NOTE_LINK = """
const original = window.fetch;
window.fetch = (url, options) => { if (options.method === 'PUT') window.link = url; return original(url, options); };
"""
IS_THUMBNAIL = "const [image] = document.images; return Math.max(image.naturalWidth, image.naturalHeight) === 200"
MISUSE = """
const [direct] = arguments, path = link.slice(link.lastIndexOf('/')), other = new Blob(['other'], {type: 'image/png'});
const requests = [link, direct + path].flatMap(url => [
    fetch(url, {method: 'PUT', body: other}), fetch(url, {method: 'DELETE'})]);
return Promise.all(requests).then(responses => responses.map(response => response.status));
"""
DRAW_PHOTO = """
const [type] = arguments, canvas = new OffscreenCanvas(3000, 2000);
const context = canvas.getContext('2d', {colorSpace: 'display-p3'});
context.fillStyle = 'color(display-p3 0.82 0.22 0.2)';
context.fillRect(0, 0, 3000, 2000);
return canvas.convertToBlob({type}).then(photo => photo.bytes()).then(bytes => bytes.toBase64());
"""
COLOUR = """
const image = Object.assign(new Image(), {src: arguments[0]});
return image.decode().then(() => {
    const context = new OffscreenCanvas(1, 1).getContext('2d');
    context.drawImage(image, 0, 0, 1, 1);
    return [...context.getImageData(0, 0, 1, 1).data];
});
"""


def file_of_guide(name: str, ports: dict[int, int]) -> str:
    """The file that the guide writes, with other ports."""
    guide = (ROOT / "docs/guide/web-application.md").read_text()
    found = re.search(rf"cat > \S*{re.escape(name)} <<'EOF'\n(.*?)^EOF$", guide, re.DOTALL | re.MULTILINE)
    if not found:
        raise ScriptError(f"the guide no longer writes {name}")
    return re.sub("|".join(map(str, ports)), lambda port: str(ports[int(port[0])]), found[1])


def upload_and_misuse(browser: Browser, site: str, server: Dulse) -> None:
    browser.open(site)
    browser.run(NOTE_LINK)
    browser.type("input", str(PICTURE))
    browser.wait("the thumbnail is shown", IS_THUMBNAIL)
    say("a page uploads a picture by a link, through the guide's nginx")
    statuses = browser.run(MISUSE, f"http://{server.volume}")
    fid = browser.run("return document.querySelector('img').src.split('/').pop()")
    if statuses != [409, 403, 409, 401] or request(server.volume, "GET", f"/{fid}")[2] != PICTURE.read_bytes():
        raise ScriptError(f"the link's replacements and deletes got {statuses}, or changed the file")
    say("the link neither replaces nor deletes the file, through nginx or directly")


def store(server: Dulse, photo: bytes, media_type: str) -> str:
    answer = request(server.master, "POST", "/submit", photo, {"Content-Type": media_type})[2]
    return str(json.loads(answer)["fid"])


def compare_thumbnails(browser: Browser, site: str, server: Dulse) -> None:
    for media_type in ("image/png", "image/webp", "image/jpeg"):
        photo = base64.b64decode(browser.run(DRAW_PHOTO, media_type))
        fid = store(server, photo, media_type)
        original, thumbnail = (browser.run(COLOUR, f"/{place}/{fid}") for place in ("files", "thumbnails"))
        if any(abs(first - second) > 4 for first, second in zip(original, thumbnail, strict=True)):
            raise ScriptError(f"the colour {original} of an {media_type} is {thumbnail} in its thumbnail")
        say(f"Chromium shows an {media_type} as {original}, and its thumbnail as {thumbnail}")
    fids = [store(server, photo, media_type) for _ in range(150)]
    with ThreadPoolExecutor(len(fids)) as threads:
        statuses = set(threads.map(lambda fid: request(urlsplit(site).netloc, "GET", f"/thumbnails/{fid}")[0], fids))
    if statuses != {200}:
        raise ScriptError(f"concurrent thumbnails got the statuses {statuses}")
    say(f"{len(fids)} concurrent thumbnails arrive through the guide's nginx")


def main() -> None:
    with tempfile.TemporaryDirectory(dir=os.environ.get("SCRATCH")) as name, contextlib.chdir(name):
        scratch = Path.cwd()
        for secret in ("admin.token", "write.key"):
            Path(secret).touch(0o600)
            Path(secret).write_text(secrets.token_hex(20))
        site_port = reserve_port()
        flags = ["--admin-token-file=admin.token", "--jwt-signing-key-file=write.key"]
        server = Dulse(scratch / "server", *flags, f"--public-url=127.0.0.1:{site_port}/files")
        ports = {9333: server.master_port, 8080: server.volume_port, 8000: site_port, 3000: reserve_port()}
        Path("app.py").write_text(file_of_guide("app.py", ports))
        Path("site.conf").write_text(file_of_guide("dulse.conf", ports).replace("/var/cache/", ""))
        Path("nginx.conf").write_text(NGINX)
        site = f"http://127.0.0.1:{site_port}"
        with (
            server,
            Process(scratch / "app.log", [sys.executable, "app.py"]),
            Process(scratch / "nginx.log", ["nginx", "-e", "stderr", "-p", scratch, "-c", "nginx.conf"]) as nginx,
            contextlib.closing(Browser()) as browser,
        ):
            nginx.wait_until("the site responds", lambda: responds(site))
            upload_and_misuse(browser, site, server)
            compare_thumbnails(browser, site, server)


if __name__ == "__main__":
    run_check(main)
