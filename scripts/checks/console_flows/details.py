"""The details of objects and versions, and stored pages, which must not run in the console's origin."""

import gzip
import hashlib
from base64 import b64encode

from .archives import contents, download_archive
from .gateway import MASTER_KEY, Gateway, allow
from .names import HTML, bucket_name, file_name
from .page import Page
from .versions import KMS, customer_key

# 2,000 bytes with the header and trailer.
CONTENT = gzip.compress(b"x" * 1977, compresslevel=0)
SHA256 = b64encode(hashlib.sha256(CONTENT).digest()).decode()
RETAIN_UNTIL = "2099-01-31T12:00:00Z"
# Long enough for several encoded words.
NOTE = f"{HTML} 日本語 {HTML}"
HEADERS = {
    "content-encoding": "gzip",
    "content-type": "text/html; note=<img class=injected>",
    "x-amz-checksum-sha256": SHA256,
    "x-amz-meta-note": f"=?UTF-8?B?{b64encode(NOTE.encode()).decode()}?=",
    "x-amz-meta-plain": "<img class=injected src=x>",
    "x-amz-object-lock-legal-hold": "ON",
    "x-amz-object-lock-mode": "GOVERNANCE",
    "x-amz-object-lock-retain-until-date": RETAIN_UNTIL,
    "x-amz-tagging": "a%20b=%C3%BC%2Bd&empty=",
    **KMS,
}
LIFECYCLE = """<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>
<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>"""
# Each section's rows, or its text if it has none.
SECTIONS = """
const rowOf = name => [name.textContent, name.nextSibling.textContent];
const contentOf = section => section.querySelector('dl')
  ? Object.fromEntries([...section.querySelectorAll('dt')].map(rowOf))
  : section.lastChild.textContent;
const sections = [...document.querySelectorAll('#details section')];
return Object.fromEntries(sections.map(section => [section.firstChild.textContent, contentOf(section)]));
"""
SCRIPT = "<script>localStorage.setItem('ran', location.host)</script>"
STORED_PAGES = {
    "page.html": ("text/html", SCRIPT),
    "picture.svg": ("image/svg+xml", f'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">{SCRIPT}</svg>'),
}

Sections = dict[str, dict[str, str] | str]


def read_details(page: Page, row: str, picture: str = "") -> Sections:
    page.open_object(row)
    if picture:
        page.picture(picture)
    sections = dict(page.browser.run(SECTIONS))
    page.press("#details", "Close")
    return sections


def local_time(page: Page, date: str) -> str:
    return str(page.browser.run("return new Date(arguments[0]).toLocaleString()", date))


def details(page: Page, gateway: Gateway) -> None:
    bucket, name = bucket_name(), file_name("m")
    gateway.call("PUT", bucket, headers={"x-amz-bucket-object-lock-enabled": "true"})
    version = gateway.put(f"{bucket}/{name}", CONTENT, HEADERS)
    headers = gateway.call("HEAD", f"{bucket}/{name}")[0]
    expected = {
        "Properties": {
            "Size": "1.95 KB (2,000 bytes)",
            "Content type": HEADERS["content-type"],
            "Last modified": local_time(page, headers["last-modified"]),
            "ETag": f'"{hashlib.md5(CONTENT).hexdigest()}"',
            "Version ID": version,
            "Encryption": f"SSE-KMS (aws:kms), master key {MASTER_KEY}",
            "Checksum (SHA256)": SHA256,
            "Content encoding": "gzip",
        },
        "User metadata": {"note": NOTE, "plain": HEADERS["x-amz-meta-plain"]},
        "Tags": {"a b": "ü+d", "empty": ""},
        "Object lock": {"Retention": f"GOVERNANCE until {local_time(page, RETAIN_UNTIL)}", "Legal hold": "On"},
    }
    page.go(f"{bucket}/")
    gateway.expect("the details of an object", read_details(page, name, "details"), expected)
    gateway.put(f"{bucket}/{name}", b"new")
    page.go(f"{bucket}/", "versions")
    gateway.expect("the details of a noncurrent version", read_details(page, version), expected)
    plain_and_unreadable(page, gateway)

    # The headers that this key gets do not mention the tags or the lock.
    _, client = gateway.create_user(allow(["s3:List*", "s3:GetObject", "s3:GetObjectVersion"], "*"))
    page.sign_in(client.access_key, client.secret_key)
    page.go(f"{bucket}/", "versions")
    found = read_details(page, version, "details-denied")
    gateway.expect("what the key may read", found["Properties"], expected["Properties"])
    gateway.expect(
        "the tags and the lock", str([found["Tags"], found["Object lock"]]).count("Unknown. Access denied"), 3
    )


def plain_and_unreadable(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    gateway.configure(bucket, "lifecycle", LIFECYCLE)
    gateway.put(f"{bucket}/plain", b"1")
    gateway.put(f"{bucket}/customer", b"secret", customer_key())
    headers = gateway.call("HEAD", f"{bucket}/plain")[0]
    page.go(f"{bucket}/")
    expected = {
        "Properties": {
            "Size": "1 byte",
            "Content type": headers["content-type"],
            "Last modified": local_time(page, headers["last-modified"]),
            "Lifecycle expiration": local_time(page, headers["x-amz-expiration"].split('"')[1]),
            "ETag": headers["etag"],
            **dict.fromkeys(["Version ID", "Encryption", "Checksum"], "None"),
        },
        "User metadata": "None",
        "Tags": "None",
        "Object lock": {"Retention": "None", "Legal hold": "None"},
    }
    gateway.expect("the details of a plain object", read_details(page, "plain"), expected)
    gateway.call("DELETE", f"{bucket}/plain")
    for row, cause in (("customer", "customer-provided key"), ("plain", "no longer exists")):
        gateway.expect(f"the metadata of {row}", cause in read_details(page, row)["User metadata"], True)


def stored_pages(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    for name, (content_type, text) in STORED_PAGES.items():
        gateway.put(f"{bucket}/{name}", text.encode(), {"content-type": content_type})
    page.go(f"{bucket}/")
    page.open_object("picture.svg")
    page.await_image()
    headers = page.get(page.browser.run("return document.querySelector('#preview img').src"))[1]
    gateway.expect("a previewed image in a tab of its own", headers["content-disposition"][:10], "attachment")
    page.press("#details", "Close")
    page.open_object("page.html")
    gateway.expect("the preview of a page", page.text("#preview pre"), SCRIPT)
    page.press("#details", "Close")
    page.press(".selection", "Select all")
    expected = {f"{bucket}/{name}": text.encode() for name, (_, text) in STORED_PAGES.items()}
    gateway.expect("the archive", contents(download_archive(page, ".selection")), expected)
    urls = page.browser.run("return [...document.querySelectorAll('#rows a')].map(anchor => anchor.href)")
    for url in urls:
        page.browser.open(url)
        gateway.expect("where an opened page runs", page.browser.run("return localStorage.ran"), page.endpoint)
        page.browser.run("localStorage.clear()")
    page.browser.open(f"{page.origin}/ui/icon.svg")
    gateway.expect("what ran in the console's origin", page.browser.run("return localStorage.ran"), None)
    # Chromium logs that the stored pages have no icon.
    page.browser.hear()
