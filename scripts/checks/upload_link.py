"""Runs the guide's web application and its nginx, and uploads a picture by a link in Chromium.

    scripts/check upload-link

Exit 1 if the upload fails, if the link then replaces or deletes the file, if a thumbnail's colours differ from those
of its Display P3 original, or if one of 150 concurrent thumbnails fails. Needs chromium, chromedriver, nginx and npm.
"""

import base64
import contextlib
import json
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from guide_site import ROOT, guide_site, server_flags

from browser import Browser
from dulse_process import Dulse
from entry import run_check
from launcher import reserve_port
from process import ScriptError
from servers import request, say

PICTURE = ROOT / "docs/pictures/cluster.png"
NOTE_LINK = """
const original = XMLHttpRequest.prototype.open;
XMLHttpRequest.prototype.open = function (method, url) { window.link = url; return original.apply(this, arguments); };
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


def authorization() -> dict[str, str]:
    return {"Authorization": f"Bearer {Path('admin.token').read_text()}"}


def upload_and_misuse(browser: Browser, site: str, server: Dulse) -> None:
    browser.open(site)
    browser.run(NOTE_LINK)
    browser.type("input", str(PICTURE))
    browser.wait("the thumbnail is shown", IS_THUMBNAIL)
    say("a page uploads a picture by a link, through the guide's nginx")
    statuses = browser.run(MISUSE, f"http://{server.volume}")
    fid = browser.run("return document.querySelector('img').src.split('/').pop()")
    lookup = request(server.master, "GET", f"/dir/lookup?fileId={fid}&expires=1m", b"", authorization())[2]
    original = json.loads(lookup)["downloadUrl"].rpartition("/")[2]
    if statuses != [409, 403, 409, 401] or request(server.volume, "GET", f"/{original}")[2] != PICTURE.read_bytes():
        raise ScriptError(f"the link's replacements and deletes got {statuses}, or changed the file")
    say("the link neither replaces nor deletes the file, through nginx or directly")


def store(server: Dulse, photo: bytes, media_type: str) -> str:
    headers = authorization() | {"Content-Type": media_type}
    answer = request(server.master, "POST", "/submit?collection=avatars", photo, headers)[2]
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
        port = reserve_port()
        server, site = Dulse(Path.cwd() / "server", *server_flags(port)), f"http://127.0.0.1:{port}"
        with (
            server,
            guide_site(port, server.master_port, [server.volume_port]),
            contextlib.closing(Browser()) as browser,
        ):
            upload_and_misuse(browser, site, server)
            compare_thumbnails(browser, site, server)


if __name__ == "__main__":
    run_check(main)
