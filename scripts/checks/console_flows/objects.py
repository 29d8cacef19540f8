"""Buckets, objects, and actions on several objects."""

import gzip
import json
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import wait_until

from .archives import contents, download_archive, new_download_directory
from .gateway import Gateway, policy_of
from .names import FOLDER, HTML, bucket_name, file_name
from .page import Page
from .sharing import fetch_shared, get

# More than one page of a listing, and more than one DeleteObjects request.
MANY_OBJECTS = 1_005
SHIFT_CLICK = """
const box = document.querySelectorAll('#rows input')[arguments[0]];
box.dispatchEvent(new MouseEvent('click', { shiftKey: true }));
"""


def buckets(page: Page, gateway: Gateway) -> None:
    bucket = bucket_name()
    page.fill("#make", name=HTML)
    page.press("#make", "Create bucket", error="A bucket name must be")
    page.fill("#make", name=bucket)
    page.press("#make", "Create bucket")
    gateway.expect("the new bucket", gateway.status(bucket), 200)
    gateway.put(f"{bucket}/object")
    page.press("#view", "Delete", bucket, asks=True, error="not empty")
    gateway.call("DELETE", f"{bucket}/object")
    page.press("#view", "Delete", bucket, asks=True)
    gateway.expect("the deleted bucket", gateway.status(bucket), 404)
    page.fill("#open", path=f"s3://{bucket}/{FOLDER}")
    page.press("#open", "Open", error="does not exist")


def emptying(page: Page, gateway: Gateway) -> None:
    bucket, other = gateway.create_bucket(is_versioned=True), gateway.create_bucket()
    for path in (f"{bucket}/twice", f"{bucket}/twice", f"{bucket}/{FOLDER}deleted", f"{other}/kept"):
        gateway.put(path)
    gateway.call("DELETE", f"{bucket}/{FOLDER}deleted")
    page.go()
    page.browser.run("observed.typed = arguments[0]", other)
    page.press("#view", "Empty", bucket, asks=True, error="Nothing was deleted")
    gateway.expect("the versions after a wrong name", len(gateway.versions(bucket)), 3)
    page.browser.run("observed.typed = arguments[0]", bucket)
    page.press("#view", "Empty", bucket, asks=True)
    page.require_text("#report", "Deleted 4 versions")
    gateway.expect("the other bucket", gateway.keys(other), ["kept"])
    page.press("#view", "Delete", bucket, asks=True)
    gateway.expect("the emptied bucket", gateway.status(bucket), 404)


def objects(page: Page, gateway: Gateway) -> None:
    bucket, first, second = gateway.create_bucket(), file_name("a"), file_name("b")
    # Neither a URL nor XML can name all of these.
    awkward = [f"{FOLDER}sub/{name}" for name in ("control\x01", "return\r", " spaces ", "../dots", "")]
    for key in awkward:
        gateway.put(f"{bucket}/{key}")
    page.go()
    page.press("#view", bucket, bucket)
    page.press("#view", FOLDER, FOLDER)
    page.upload({first: b"first", second: b"second"})
    gateway.expect("an upload", gateway.read(f"{bucket}/{FOLDER}{first}"), b"first")
    page.reload()
    gateway.expect("the names", page.texts("#rows a"), ["sub/", first, second])
    gateway.expect("one button in each row", len(page.texts("#rows button")), 3)
    page.picture("objects")
    gateway.expect("a presigned URL", fetch_shared(page, second), [b"second"])
    page.fill("#find", prefix=second[:20])
    page.press("#find", "Find")
    gateway.expect("the search", page.texts("#rows a"), [second])
    page.fill("#find", prefix="missing")
    page.press("#find", "Find")
    gateway.expect("a search without a result", page.text(".listing"), "No name begins with missing.")
    page.fill("#find", prefix=second[:20])
    page.press("#find", "Find")
    page.press_in_object("Delete", second, asks=True)
    gateway.expect("after a deletion", gateway.keys(bucket), sorted([*awkward, FOLDER + first]))
    page.press("#path", FOLDER[:-1])
    page.select("sub/")
    page.press(".selection", "Delete", asks=True)
    gateway.expect("after deleting a folder", gateway.keys(bucket), [FOLDER + first])


def transfers(page: Page, gateway: Gateway) -> None:
    bucket, name = gateway.create_bucket(), file_name("d")
    dropped = Path(tempfile.mkdtemp(dir=page.scratch)) / HTML
    (dropped / "sub").mkdir(parents=True)
    (dropped / "sub" / name).write_bytes(b"dropped")
    page.go(f"{bucket}/")
    page.drop(dropped)
    gateway.expect("a dropped folder", gateway.read(f"{bucket}/{HTML}/sub/{name}"), b"dropped")

    page.go(f"{bucket}/{HTML}/sub/")
    gateway.expect("a download from a row", download(page, "#view", name), b"dropped")
    page.open_object(name)
    gateway.expect("a download from the dialog", download(page, "#details"), b"dropped")
    # As on a page that is served over plain HTTP to another machine.
    page.browser.run("Object.defineProperty(navigator, 'clipboard', { value: undefined })")
    page.press("#details", "Share")
    page.press("#sharing", "Copy URL")
    gateway.expect("a URL without a clipboard", get(page, page.value("#sharing textarea")), (200, b"dropped"))


def chosen_folder(page: Page, gateway: Gateway) -> None:
    bucket, folder = gateway.create_bucket(), Path(tempfile.mkdtemp(dir=page.scratch)) / "holidays"
    (folder / "sub").mkdir(parents=True)
    for name in ("top", "sub/inner"):
        (folder / name).write_text(name)
    page.go(f"{bucket}/below/")
    page.choose_folder(folder)
    gateway.expect("a chosen folder", gateway.keys(bucket), ["below/holidays/sub/inner", "below/holidays/top"])


def encoded_download(page: Page, gateway: Gateway) -> None:
    bucket, stored = gateway.create_bucket(), gzip.compress(b"line\n" * 1000)
    gateway.put(f"{bucket}/log.txt.gz", stored, {"content-type": "text/plain", "content-encoding": "gzip"})
    page.go(f"{bucket}/")
    gateway.expect("a download with a content encoding", download(page, "#view", "log", pattern="log.txt.gz"), stored)


def selection(page: Page, gateway: Gateway) -> None:
    bucket, files = gateway.create_bucket(), [file_name(label) for label in "abcd"]
    for key in [*files, f"{FOLDER}inner", f"{FOLDER}protected{HTML}"]:
        gateway.put(f"{bucket}/{key}", key.encode())
    page.go(f"{bucket}/")
    page.select(files[0])
    page.browser.run(SHIFT_CLICK, 3)
    page.require_text(".selection output", "3 selected")
    page.select(files[1])
    chosen = [files[0].encode(), files[2].encode()]
    gateway.expect("the presigned URLs", fetch_shared(page), chosen)
    gateway.expect("the archive", list(contents(download_archive(page, ".selection")).values()), chosen)
    page.picture("selection")
    page.press(".selection", "Delete", asks=True)
    gateway.expect("the unselected objects", [key for key in gateway.keys(bucket) if key in files], files[1::2])

    protected = [f"arn:aws:s3:::{bucket}/{pattern}" for pattern in ("b*", "*/protected*")]
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": protected}
    gateway.configure(bucket, "policy", json.dumps(policy_of(deny)))
    page.press(".selection", "Select all")
    page.press(".selection", "Delete", asks=True, error="Deleted 2 objects. 2 could not be deleted")
    remaining = sorted([files[1], f"{FOLDER}protected{HTML}"])
    gateway.expect("the reported keys", sorted(page.texts("#report li b")), remaining)
    gateway.expect("the protected objects", gateway.keys(bucket), remaining)
    page.picture("partial-deletion")


def download(page: Page, scope: str, *row: str, pattern: str = "*.txt") -> bytes:
    directory = new_download_directory(page)
    page.press(scope, "Download", *row)
    wait_until("the download is saved", lambda: any(directory.glob(pattern)), 20)
    return next(directory.glob(pattern)).read_bytes()


def paging(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket(is_versioned=True)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: gateway.put(f"{bucket}/many/{number:04}", b""), range(MANY_OBJECTS)))
    page.go(f"{bucket}/")
    archived = list(contents(download_archive(page, "#view", "many/")))
    gateway.expect("an archive of both pages", archived, [f"many/{number:04}" for number in range(MANY_OBJECTS)])
    for view in ("versions", ""):
        page.go(f"{bucket}/many/", view)
        page.press("#view", "Show more")
        gateway.expect("both pages", page.texts("#rows a"), [f"{number:04}" for number in range(MANY_OBJECTS)])
    page.press(".selection", "Select all")
    page.press(".selection", "Delete", asks=True)
    gateway.expect("the objects", gateway.keys(bucket), [])
    page.go(f"{bucket}/", "versions")
    page.select("many/")
    page.press(".selection", "Delete permanently", asks=True)
    page.require_text("#report", f"Deleted {2 * MANY_OBJECTS:,} versions")
    gateway.expect("the versions", gateway.versions(bucket) + gateway.versions(bucket, "DeleteMarker"), [])
