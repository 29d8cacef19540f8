"""Presigned URLs with a chosen lifetime."""

import datetime
import json
from urllib.parse import parse_qs, urlsplit

from .gateway import Gateway, allow, policy_of, texts
from .names import file_name
from .page import Page

MINUTE_S, HOUR_S, DAY_S = 60, 3600, 86_400
# Between the page's reading of its clock and the signature's whole second.
TOLERANCE_S = 2
GREETING = "Grüße"
SHIFT_CLOCK = """
const [Original, shift] = [Date, arguments[0]];
window.Date = class extends Original {
  constructor(time = Original.now() + shift) { super(time); }
  static now() { return Original.now() + shift; }
};
"""


def get(page: Page, url: str) -> tuple[int, bytes]:
    status, _, body = page.get(url)
    return status, body


def fetch_shared(page: Page, *row: str) -> list[bytes]:
    """Shares a row's object, or else the selection, with the default lifetime, and reads the copied URLs."""
    if row:
        page.open_object(*row)
    page.press("#details" if row else ".selection", "Share")
    page.press("#sharing", "Copy URL")
    page.press("#sharing", "Close")
    if row:
        page.press("#details", "Close")
    return [get(page, url)[1] for url in page.browser.run("return observed.copied").splitlines()]


def create_url(page: Page, gateway: Gateway, seconds: int) -> str:
    """Submits the open dialog. The URL must have this lifetime, and end when the page says."""
    page.press("#sharing", "Copy URL")
    url = str(page.value("#sharing textarea"))
    query = parse_qs(urlsplit(url).query)
    gateway.expect("the lifetime", query["X-Amz-Expires"], [str(seconds)])
    end = datetime.datetime.fromisoformat(query["X-Amz-Date"][0]) + datetime.timedelta(seconds=seconds)
    shown = datetime.datetime.fromisoformat(page.browser.run("return document.querySelector('#sharing time').dateTime"))
    gateway.expect("the end that is shown", abs((shown - end).total_seconds()) <= TOLERANCE_S, True)
    return url


def expect_refusal(page: Page, gateway: Gateway, amount: str, unit: str, error: str) -> None:
    page.fill("#sharing", amount=amount, unit=unit)
    page.press("#sharing", "Copy URL", error=error)
    gateway.expect("the URLs after a refusal", page.texts("#sharing textarea"), [])


def lifetimes(page: Page, gateway: Gateway) -> None:
    bucket, name = gateway.create_bucket(), file_name("s")
    gateway.put(f"{bucket}/{name}", b"shared")
    page.go(f"{bucket}/")
    page.press_in_object("Share", name)
    gateway.expect("a URL for the default lifetime", get(page, create_url(page, gateway, DAY_S)), (200, b"shared"))
    page.picture("sharing")
    page.fill("#sharing", amount="7", unit="day")
    gateway.expect("a URL for 7 days", get(page, create_url(page, gateway, 7 * DAY_S)), (200, b"shared"))
    expect_refusal(page, gateway, "169", "hour", "at most 7 days")
    for amount in ("", "0", "1.5"):
        expect_refusal(page, gateway, amount, "hour", "whole number")
    page.browser.run(SHIFT_CLOCK, -6 * MINUTE_S * 1000)
    page.fill("#sharing", amount="5", unit="minute")
    gateway.expect("a URL from a slow clock", get(page, create_url(page, gateway, 5 * MINUTE_S)), (200, b"shared"))


def assume_role(gateway: Gateway, seconds: int) -> list[str]:
    role = {"RoleArn": "arn:aws:iam::123456789012:role/console", "RoleSessionName": "console"}
    # Once another flow has created a role, a placeholder needs a session policy.
    policy = json.dumps(policy_of(allow("*", "*")))
    session = gateway.iam("AssumeRole", DurationSeconds=str(seconds), Policy=policy, **role)
    return [texts(session, name)[0] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]


def expiring_credentials(page: Page, gateway: Gateway) -> None:
    """A session, a key, and a session that outlasts its key, each of which ends within two and a half hours."""
    bucket, seconds = gateway.create_bucket(), 5 * HOUR_S // 2
    gateway.put(f"{bucket}/object", b"shared")
    user, permanent = gateway.create_user(allow("*", "*"))
    created = gateway.iam("CreateAccessKey", UserName=user, DurationSeconds=str(seconds))
    key = [texts(created, name)[0] for name in ("AccessKeyId", "SecretAccessKey")]
    expiring = gateway.client(*key)
    gateway.expect_status("the new key", expiring, "GET", bucket, 200)
    sessions = [
        assume_role(Gateway(permanent, gateway.admin), seconds),
        assume_role(Gateway(expiring, gateway.admin), DAY_S),
    ]
    for credentials in (key, *sessions):
        page.sign_in(*credentials)
        page.go(f"{bucket}/")
        page.press_in_object("Share", "object")
        page.require_text("#sharing", "Your credentials expire on")
        gateway.expect("a shorter default", get(page, create_url(page, gateway, 2 * HOUR_S)), (200, b"shared"))
        expect_refusal(page, gateway, "151", "minute", "would end with your credentials")
    page.picture("sharing-refused")


def text(page: Page, gateway: Gateway) -> None:
    """A browser takes text without a charset for Windows-1252."""
    bucket = gateway.create_bucket()
    gateway.put(f"{bucket}/by-a-client.txt", GREETING.encode(), {"content-type": "text/plain"})
    gateway.put(f"{bucket}/latin.txt", GREETING.encode("latin-1"), {"content-type": "text/plain; charset=iso-8859-1"})
    gateway.put(f"{bucket}/unlabelled.txt", GREETING.encode("latin-1"), {"content-type": "text/plain"})
    page.go(f"{bucket}/")
    page.upload(dict.fromkeys(["note.txt", "note.md", "page.html"], GREETING.encode()))
    stored_type = gateway.call("HEAD", f"{bucket}/note.txt")[0]["content-type"]
    gateway.expect("the type of uploaded text", stored_type, "text/plain; charset=utf-8")
    page.press(".selection", "Select all")
    page.press(".selection", "Share")
    page.press("#sharing", "Copy URL")
    urls = page.value("#sharing textarea").splitlines()
    gateway.expect("the number of URLs", len(urls), 6)
    for url in urls:
        page.browser.open(url)
        gateway.expect(f"the text at {urlsplit(url).path}", page.text("body"), GREETING)
    # Chromium logs that the endpoint has no icon.
    page.browser.open(f"{page.origin}/ui/icon.svg")
    page.browser.hear()


def dead_links(page: Page, gateway: Gateway) -> None:
    """The page signs a URL by itself, so it must ask whether the object and the key still exist."""
    bucket = gateway.create_bucket()
    for key in ("deleted", "kept"):
        gateway.put(f"{bucket}/{key}")
    user, client = gateway.create_user(allow("*", "*"))
    page.sign_in(client.access_key, client.secret_key)
    page.go(f"{bucket}/")
    page.press(".selection", "Select all")
    page.press(".selection", "Share")
    gateway.call("DELETE", f"{bucket}/deleted")
    expect_refusal(page, gateway, "1", "day", "Cannot share deleted. The object no longer exists")
    page.press("#sharing", "Close")

    page.select("deleted")
    page.press(".selection", "Share")
    create_url(page, gateway, DAY_S)
    gateway.iam("DeleteAccessKey", UserName=user, AccessKeyId=client.access_key)
    gateway.expect_status("the deleted key", client, "GET", f"{bucket}/kept", 403)
    expect_refusal(page, gateway, "1", "day", "Cannot share kept. The access key does not exist")
