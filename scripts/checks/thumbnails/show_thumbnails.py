"""Checks thumbnails of full-size pictures, and shows them in Chromium beside their originals.

    scripts/check thumbnails [--screenshot FILE]

Large photos and panoramas must be resized under a memory limit of 512 MiB. In every format, a thumbnail must have the
colours in which Chromium shows its original, or for CMYK those that Little CMS computes. A page must show the
thumbnails of a private and a public object by the URLs of boto3 and of django-storages.

Needs chromium, chromedriver, and Debian's libgs-common and mate-backgrounds.
"""

import argparse
import contextlib
import html
import io
import json
import os
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import boto3
from django.conf import settings
from django.core.files.base import ContentFile
from PIL import Image, ImageCms
from PIL.PngImagePlugin import PngInfo
from storages.backends.s3 import S3Storage

from aws_clients import Credentials, client
from browser import Browser
from dulse_process import Dulse
from entry import run_check
from process import ScriptError
from servers import request, say

SCRATCH = Path(os.environ["SCRATCH"])
PHOTO = Path("/usr/share/backgrounds/mate/nature/FreshFlower.jpg")
PROFILES = Path("/usr/share/color/icc/ghostscript")
FORMATS = ("jpeg", "png", "webp")
AS_FILE = {"Content-Type": "application/octet-stream"}
BOX = "width=400&height=400&mode=fit"
# The size of a JPEG, a query, and the size of its result.
LARGE_PICTURES = (
    ((4000, 6000), "width=3840&quality=75", (3840, 5760)),
    ((4000, 6000), "width=3840&quality=75&format=webp", (3840, 5760)),
    ((19537, 1949), BOX, (400, 40)),
    ((790, 36861), BOX, (9, 400)),
    ((12000, 9000), BOX, (400, 300)),
)
# The largest difference, of 255, in the mean of a channel over a sixteenth of the picture.
TOLERANCE = 4
MEAN_COLOURS = """
const image = Object.assign(new Image(), {crossOrigin: 'anonymous', src: arguments[0]});
return image.decode().then(() => {
    const {naturalWidth: width, naturalHeight: height} = image, means = Array(48).fill(0);
    const context = new OffscreenCanvas(width, height).getContext('2d');
    context.drawImage(image, 0, 0);
    context.getImageData(0, 0, width, height).data.forEach((value, index) => {
        const pixel = index >> 2, cell = 4 * Math.floor(4 * Math.floor(pixel / width) / height)
            + Math.floor(4 * (pixel % width) / width);
        if (index % 4 < 3) means[3 * cell + index % 4] += 16 * value / (width * height);
    });
    return means;
});
"""


def encoded(picture: Image.Image, kind: str, **options: Any) -> bytes:
    output = io.BytesIO()
    picture.save(output, kind, **options)
    return output.getvalue()


def store(server: Dulse, picture: bytes) -> str:
    return str(json.loads(request(server.master, "POST", "/submit", picture, AS_FILE)[2])["fid"])


def resize_large_pictures(server: Dulse) -> None:
    for size, query, expected in LARGE_PICTURES:
        fid = store(server, encoded(Image.open(PHOTO).resize(size, Image.Resampling.BILINEAR), "JPEG", quality=90))
        status, _, body = request(server.volume, "GET", f"/{fid}?{query}")
        if status != 200 or Image.open(io.BytesIO(body)).size != expected:
            raise ScriptError(f"a JPEG of {size} with {query} got {status}: {body[:200]!r}")
        say(f"a JPEG of {size} with {query} becomes {expected}")


def tagged_pictures(photo: Image.Image) -> Iterator[tuple[str, bytes, bytes | None]]:
    """Yields each picture's name, its file, and a reference if Chromium does not apply its profile."""
    grey, wide, cmyk = (PROFILES / f"{name}.icc" for name in ("sgray", "a98", "default_cmyk"))
    yield "grey profile", encoded(photo.convert("L"), "JPEG", icc_profile=grey.read_bytes()), None
    yield "RGB profile", encoded(photo, "JPEG", icc_profile=wide.read_bytes()), None
    yield "large RGB profile", encoded(photo, "JPEG", icc_profile=padded(wide.read_bytes(), 100_000)), None
    adobe_primaries = (31270, 32900, 64000, 33000, 21000, 71000, 15000, 6000)
    for chunks in ({"gAMA": (100_000,)}, {"gAMA": (55_555,), "cHRM": adobe_primaries}):
        info = PngInfo()
        for kind, numbers in chunks.items():
            info.add(kind.encode(), b"".join(number.to_bytes(4) for number in numbers))
        yield " and ".join(chunks), encoded(photo, "PNG", pnginfo=info), None
    srgb = ImageCms.createProfile("sRGB")
    inks = ImageCms.buildTransform(srgb, str(cmyk), "RGB", "CMYK").apply(photo)
    printed = ImageCms.buildTransform(str(cmyk), srgb, "CMYK", "RGB").apply(inks)
    yield "CMYK profile", encoded(inks, "JPEG", icc_profile=cmyk.read_bytes()), encoded(printed, "PNG")


def padded(profile: bytes, length: int) -> bytes:
    return length.to_bytes(4) + profile[4:].ljust(length - 4, b"\0")


def compare_colours(browser: Browser, server: Dulse) -> list[str]:
    """Returns a row of HTML for each picture."""
    rows = []
    for name, picture, reference in tagged_pictures(Image.open(PHOTO).resize((640, 400))):
        original = f"http://{server.volume}/{store(server, picture)}"
        expected = f"http://{server.volume}/{store(server, reference)}" if reference else original
        thumbnails = [f"{original}?width=160&quality=95&format={kind}" for kind in FORMATS]
        wanted, *found = (browser.run(MEAN_COLOURS, url) for url in (expected, *thumbnails))
        worst = max(abs(one - other) for means in found for one, other in zip(wanted, means, strict=True))
        if worst > TOLERANCE:
            raise ScriptError(f"{name}: the colours of a thumbnail are off by {worst:.1f}")
        say(f"{name}: the colours of the thumbnails are within {worst:.1f} of 255")
        rows.append(row(f"{name}: original, {', '.join(FORMATS)}", [expected, *thumbnails]))
    return rows


def thumbnails_of_objects(server: Dulse) -> list[str]:
    """Returns URLs, each of a thumbnail that is 160 pixels wide."""
    access_key, secret_key = server.key
    sigv4 = client("s3", f"{server.ip}:{server.s3_port}", Credentials(access_key, secret_key))
    default = boto3.client(
        "s3", endpoint_url=server.url, aws_access_key_id=access_key, aws_secret_access_key=secret_key
    )
    sigv4.create_bucket(Bucket="photos")
    sigv4.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": "dulse:thumbnails", "Value": "160x0"}]})
    sigv4.upload_file(str(PHOTO), "photos", "private.jpg")
    sigv4.upload_file(str(PHOTO), "photos", "public.jpg", ExtraArgs={"ACL": "public-read"})
    private = {"Bucket": "photos", "Key": "private.jpg"}
    urls = [each.generate_presigned_url("get_object", private) for each in (sigv4, default)]
    urls.append(f"{server.url}/photos/public.jpg")
    settings.configure()
    backend = partial(S3Storage, endpoint_url=server.url, bucket_name="photos", access_key=access_key)
    for options in ({}, {"signature_version": "s3v4"}, {"default_acl": "public-read", "querystring_auth": False}):
        storage = backend(secret_key=secret_key, file_overwrite=False, **options)
        urls.append(storage.url(storage.save("my holiday.jpg", ContentFile(PHOTO.read_bytes()))))
    return [f"{url}{'&' if '?' in url else '?'}width=160&format=webp" for url in urls]


def row(title: str, urls: list[str]) -> str:
    return f"<p>{title}<br>" + " ".join(f'<img width=160 src="{html.escape(url)}">' for url in urls)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--screenshot", type=Path)
    screenshot = parser.parse_args().screenshot
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    page = SCRATCH / "site/index.html"
    page.parent.mkdir()
    page.write_text("<!doctype html>")
    with (
        ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=page.parent)) as site,
        Dulse(SCRATCH / "server", "--memory-limit=512MiB") as server,
        contextlib.closing(Browser()) as browser,
    ):
        threading.Thread(target=site.serve_forever, daemon=True).start()
        resize_large_pictures(server)
        browser.open(f"http://127.0.0.1:{site.server_port}/?empty")
        rows, urls = compare_colours(browser, server), thumbnails_of_objects(server)
        page.write_text("<!doctype html>" + row("boto3 and django-storages", urls) + "".join(rows))
        browser.open(f"http://127.0.0.1:{site.server_port}/")
        widths = browser.run("return [...document.images].map(image => image.naturalWidth)")[: len(urls)]
        if widths != [160] * len(urls):
            raise ScriptError(f"the thumbnails of objects have the widths {widths}")
        say(f"a page shows {len(urls)} thumbnails of private and public objects")
        if screenshot:
            browser.screenshot(screenshot)


if __name__ == "__main__":
    run_check(main)
