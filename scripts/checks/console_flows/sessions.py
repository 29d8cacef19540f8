"""Credentials that end while the console or an action of the admin pages uses them."""

from .gateway import Gateway, allow
from .page import Page
from .sharing import assume_role

SESSION_S, UPLOAD_S, UPLOAD_BYTES_PER_S = 15, 16, 100_000
# Holds the requests for an action's progress until `release` is called.
HOLD_PROGRESS = """
const original = window.fetch, released = new Promise(resolve => { window.release = resolve; });
window.fetch = async (url, options) => {
  if (options?.body?.includes('"progress"')) {
    window.isHeld = true;
    await released;
  }
  return original(url, options);
};
"""


def expiry_in_upload(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    _, client = gateway.create_user(allow("*", "*"))
    page.sign_in(*assume_role(Gateway(client, gateway.admin), SESSION_S))
    page.go(f"{bucket}/")
    page.limit_uploads(UPLOAD_BYTES_PER_S)
    try:
        page.upload({"begun": bytes(UPLOAD_S * UPLOAD_BYTES_PER_S), "waiting": b"x"}, error="The session has expired")
    finally:
        page.limit_uploads(-1)
    page.require_text("#uploads", "waiting")
    gateway.expect("the uploads", gateway.keys(bucket), ["begun"])


def open_scrub(page: Page) -> None:
    page.browser.open(f"{page.origin}/ui/volumes")
    page.browser.click("[data-action=scrub]")


def await_stage(page: Page, stage: str) -> None:
    page.browser.wait(stage, f"return document.querySelector('#action').dataset.stage === '{stage}'")


def revocation_in_action(page: Page, gateway: Gateway) -> None:
    gateway.put(f"{gateway.create_bucket()}/object")
    user, client = gateway.create_user(allow("*", "*"))
    page.sign_in(client.access_key, client.secret_key)
    open_scrub(page)
    await_stage(page, "preview")
    page.browser.run(HOLD_PROGRESS)
    page.browser.click("#action-next")
    page.browser.wait("the action runs", "return window.isHeld")
    gateway.iam("UpdateAccessKey", UserName=user, AccessKeyId=client.access_key, Status="Inactive")
    page.browser.run("release()")
    await_stage(page, "failed")
    # Chromium has logged the refusal.
    page.browser.hear()
    page.require_text("#action-message", "refused", "The work continues")


def sign_out_of_actions(page: Page, gateway: Gateway) -> None:
    page.press(".account", "Sign out")
    open_scrub(page)
    page.fill("#action", access=gateway.s3.access_key, secret=gateway.s3.secret_key)
    page.browser.click("#action-next")
    await_stage(page, "preview")
    page.browser.open(f"{page.origin}/ui/s3")
    page.fill("#enter", access=gateway.s3.access_key, secret=gateway.s3.secret_key)
    page.press("#enter", "Sign in")
    page.press(".account", "Sign out")
    gateway.expect("what the tab keeps", page.browser.run("return Object.keys(sessionStorage)"), [])
