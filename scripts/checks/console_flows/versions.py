"""Versioning, and browsing, restoring and deleting versions."""

import hashlib
import os
from base64 import b64encode
from urllib.parse import quote

from .gateway import MASTER_KEY, Gateway, leaves, parse, texts
from .names import FOLDER, file_name
from .page import Page

MIB = 1 << 20
KEY = FOLDER + file_name("v")
METADATA = {
    "cache-control": "max-age=5",
    "content-disposition": 'attachment; filename="a b.txt"',
    "content-language": "de",
    "content-type": "text/x-old",
    "expires": "Thu, 01 Jan 2037 00:00:00 GMT",
    "x-amz-meta-note": "<b>old</b> & more",
    "x-amz-meta-note-encoded": "=?UTF-8?B?w7w=?=",
    "x-amz-tagging": "a%20b=c%2Bd&empty=",
    "x-amz-website-redirect-location": "/elsewhere",
}
KMS = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": MASTER_KEY}
# The page's multipart copy, with parts that are small enough for every run.
COPY_IN_PARTS = """
const [version, partBytes] = arguments;
return import('/ui/restore.js').then(module => module.copyInParts(version, partBytes, () => {}));
"""
# The page's restore of a folder, which is overtaken by an upload once the folder has been listed.
RESTORE_BESIDE_UPLOAD = """
const [bucket] = arguments;
return Promise.all([import('/ui/s3.js'), import('/ui/undelete.js')]).then(([{ call }, { undelete }]) => {
  const original = fetch;
  window.fetch = async (...parameters) => {
    window.fetch = original;
    const listing = await original(...parameters);
    await call('PUT', `${bucket}/folder/b`, {}, { body: 'new' });
    return listing;
  };
  return undelete(bucket, [{ key: 'folder/', isFolder: true }], () => {});
});
"""


def describe(gateway: Gateway, path: str, query: str = "") -> object:
    """What a restored version must have in common with its source, except the content."""
    headers = gateway.call("HEAD", path, query)[0]
    kept = {name: headers.get(name) for name in [*METADATA, *KMS, "content-length"]}
    return kept, leaves(gateway.xml(path, f"tagging&{query}"))


def expect_restored(gateway: Gateway, path: str, version_id: str, content: bytes) -> None:
    gateway.expect("the restored content", gateway.read(path) == content, True)
    gateway.expect("the restored metadata", describe(gateway, path), describe(gateway, path, f"versionId={version_id}"))


def versions(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    path = f"{bucket}/{KEY}"
    gateway.put(path, b"unversioned")
    page.go(f"{bucket}/", "versions")
    page.require_text(".notice", "Versioning is disabled")
    page.press("#tabs", "Settings")
    page.press("#versioning", "Enable versioning")
    gateway.expect("versioning", texts(gateway.xml(bucket, "versioning"), "Status"), ["Enabled"])
    old, new = gateway.put(path, b"old", METADATA), gateway.put(path, b"new")
    page.press("#tabs", "Versions")
    page.press("#view", FOLDER, FOLDER)
    gateway.expect("the order of versions", page.texts("#rows code"), [new, old, "null"])
    page.press("#view", "Restore", old, asks=True)
    expect_restored(gateway, path, old, b"old")
    page.press("#view", "Restore", "null", asks=True)
    expect_restored(gateway, path, "null", b"unversioned")
    gateway.expect("the number of versions", len(gateway.versions(bucket)), 5)

    for _ in range(2):
        gateway.call("DELETE", path)
    page.reload()
    page.picture("versions")
    page.press("#view", "Restore", "Delete marker", asks=True)
    gateway.expect("the undeleted object", gateway.read(path), b"unversioned")
    gateway.expect("the delete markers", gateway.versions(bucket, "DeleteMarker"), [])

    copies = gateway.versions(bucket)[:2]
    page.press_in_object("Delete", new, asks=True)
    page.select(old)
    page.select("null")
    page.press(".selection", "Delete permanently", asks=True)
    gateway.expect("the remaining versions", gateway.versions(bucket), copies)
    page.press("#tabs", "Settings")
    page.press("#versioning", "Suspend versioning", asks=True)
    gateway.expect("versioning", texts(gateway.xml(bucket, "versioning"), "Status"), ["Suspended"])


def deleted_folder(page: Page, gateway: Gateway) -> None:
    bucket, keys = gateway.create_bucket(is_versioned=True), ["folder/a", "folder/sub/b", "other"]
    for key in keys:
        gateway.put(f"{bucket}/{key}")
        gateway.call("DELETE", f"{bucket}/{key}")
    page.go(f"{bucket}/", "versions")
    page.press("#view", "Restore", "folder/", asks=True)
    gateway.expect(
        "the restored folder", (gateway.keys(bucket), page.text("#report")), (keys[:2], "Restored 2 objects.")
    )
    gateway.put(f"{bucket}/other", b"uploaded meanwhile")
    page.press("#view", "Restore", "Delete marker", asks=True)
    page.require_text("#report", "Nothing was restored", "1 object with a current version")


def restore_beside_upload(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket(is_versioned=True)
    paths = [f"{bucket}/folder/a", f"{bucket}/folder/b"]
    for path in paths:
        gateway.put(path, b"old")
    suspension = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"
    gateway.configure(bucket, "versioning", suspension)
    for path in paths:
        gateway.call("DELETE", path)
    page.browser.run(RESTORE_BESIDE_UPLOAD, bucket)
    gateway.expect("the folder's objects", [gateway.read(path) for path in paths], [b"old", b"new"])
    page.require_text("#report", "Restored 1 object", "1 object with a current version")


def restore_in_parts(page: Page, gateway: Gateway, encryption: dict[str, str] | None = None) -> None:
    bucket, content = gateway.create_bucket(is_versioned=True), os.urandom(10 * MIB + 1)
    path = f"{bucket}/{KEY}"
    old = gateway.put(path, content, METADATA | (encryption or {}))
    gateway.put(path, b"new")
    page.browser.run(COPY_IN_PARTS, {"bucket": bucket, "key": KEY, "versionId": old, "size": len(content)}, 5 * MIB)
    expect_restored(gateway, path, old, content)
    gateway.expect("the parts", gateway.call("HEAD", path)[0]["etag"][-3:], '-3"')


def restore_encrypted(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket(is_versioned=True)
    path = f"{bucket}/{KEY}"
    for encryption in ({"x-amz-server-side-encryption": "AES256"}, KMS):
        old = gateway.put(path, b"secret", encryption)
        gateway.put(path, b"plain")
        page.go(f"{bucket}/{FOLDER}", "versions")
        page.press("#view", "Restore", old, asks=True)
        expect_restored(gateway, path, old, b"secret")
    restore_in_parts(page, gateway, KMS)
    old = gateway.put(path, b"secret", customer_key())
    gateway.put(path, b"plain")
    page.reload()
    page.press("#view", "Restore", old, error="customer-provided key")
    page.press_in_object("Delete", old, asks=True)
    gateway.expect("a deleted SSE-C version", (KEY, old) in gateway.versions(bucket), False)


def customer_key() -> dict[str, str]:
    key, prefix = os.urandom(32), "x-amz-server-side-encryption-customer"
    return {
        f"{prefix}-algorithm": "AES256",
        f"{prefix}-key": b64encode(key).decode(),
        f"{prefix}-key-md5": b64encode(hashlib.md5(key).digest()).decode(),
    }


def restore_large(page: Page, gateway: Gateway) -> None:
    """A version just above the limit of CopyObject, assembled from copies of one block."""
    bucket, block, copies = gateway.create_bucket(is_versioned=True), os.urandom(64 * MIB + 1), 80
    path = f"{bucket}/{KEY}"
    gateway.put(f"{bucket}/block", block)
    upload = "uploadId=" + quote(texts(parse(gateway.call("POST", path, "uploads", b"", METADATA)[1]), "UploadId")[0])
    parts = ""
    for number in range(1, copies + 1):
        result = gateway.call(
            "PUT", path, f"{upload}&partNumber={number}", b"", {"x-amz-copy-source": f"{bucket}/block"}
        )
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{texts(parse(result[1]), 'ETag')[0]}</ETag></Part>"
    gateway.call("POST", path, upload, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())
    old = gateway.call("HEAD", path)[0]["x-amz-version-id"]
    gateway.put(path, b"new")
    page.go(f"{bucket}/{FOLDER}", "versions")
    page.press("#view", "Restore", old, asks=True, limit_s=1800)
    gateway.expect("the restored metadata", describe(gateway, path), describe(gateway, path, f"versionId={old}"))
    for start in range(0, copies * len(block), len(block)):
        content = gateway.call("GET", path, headers={"range": f"bytes={start}-{start + len(block) - 1}"})[1]
        gateway.expect(f"the content at {start}", content == block, True)
