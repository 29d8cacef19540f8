"""Uploads that are cancelled, too large, interrupted or retried."""

import os
import tempfile
from pathlib import Path

from dulse_process import Dulse

from .gateway import Gateway
from .page import IS_IDLE, Page

MAX_BYTES = 5 << 30
# The second file would take minutes.
BYTES_PER_S = 100_000
FILES = {"first": b"1", "second": bytes(30 << 20), "third": b"3"}
MANY_FILES = 300
IS_SENDING_SECOND = """
const row = document.querySelector('#uploads li');
return row?.textContent.includes('second (2 of 3)') && row.querySelector('progress').value > 0;
"""


def cancellation(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    gateway.put(f"{bucket}/second", b"former")
    page.go(f"{bucket}/")
    page.limit_uploads(BYTES_PER_S)
    try:
        page.choose(FILES)
        page.browser.wait("progress is shown", IS_SENDING_SECOND)
        page.picture("uploading")
        page.press("#uploads", "Cancel")
    finally:
        page.limit_uploads(-1)
    page.require_text("#report", "cancelled after 1 of 3 files")
    gateway.expect("the objects", gateway.keys(bucket), ["first", "second"])
    gateway.expect("the object whose upload was cancelled", gateway.read(f"{bucket}/second"), b"former")


def failures(page: Page, gateway: Gateway) -> None:
    bucket, other = gateway.create_bucket(), gateway.create_bucket()
    page.go(f"{bucket}/folder/")
    sparse = page.scratch / "disk.img"
    sparse.touch()
    os.truncate(sparse, MAX_BYTES + 1)
    page.drop(sparse, error="larger than 5 GB")
    gateway.configure(bucket, "quota", "<Quota><MaxBytes>1</MaxBytes></Quota>")
    page.upload({"retried": b"content"}, error="quota")
    page.picture("upload-failed")
    gateway.call("DELETE", bucket, "quota")
    page.go(f"{other}/")
    page.press("#uploads", "Retry")
    gateway.expect("where a retry goes", (gateway.keys(bucket), gateway.keys(other)), (["folder/retried"], []))


def outage(page: Page, gateway: Gateway) -> None:
    """A server of its own is killed during an upload of many files."""
    files = {f"{number:03}": b"content" for number in range(MANY_FILES)}
    with Dulse(Path(tempfile.mkdtemp(dir=page.scratch)) / "server") as server:
        bucket = Gateway(server.s3, server.admin).create_bucket()
        own = Page(page.browser, server.master, server.s3.address, page.scratch, page.pictures)
        own.scheme = page.scheme
        own.sign_in(*server.key)
        own.go(f"{bucket}/")
        own.choose(files)
        server.wait_until("some files are stored", lambda: server.s3.keys(bucket))
        server.crash()
        own.browser.wait("the upload ends", IS_IDLE, 60)
        own.picture("upload-outage")
        gateway.expect("the buttons", own.texts("#uploads button"), ["Retry all", "Dismiss"])
        failed, total = own.text("#uploads .file-name").split(" of ")
        gateway.expect("the total", total, f"{MANY_FILES} files")

        server.start()
        # One file may have been stored without a response.
        missing = MANY_FILES - len(server.s3.keys(bucket))
        gateway.expect(f"{failed} failures for {missing} missing files", int(failed) - missing in (0, 1), True)
        # Chromium has logged each failure.
        own.browser.hear()
        own.press("#uploads", "Retry all", limit_s=180)
        gateway.expect("the objects after a retry", sorted(server.s3.keys(bucket)), list(files))
        gateway.expect("the rows after a retry", own.texts("#uploads li"), [])
        own.browser.open("data:,")
    page.browser.hear()
