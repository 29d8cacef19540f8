"""CORS rules: their effect on a browser, what an edit keeps, and that none locks the console out."""

import json
from xml.sax.saxutils import escape

from .details import read_details
from .gateway import Gateway, allow, leaves, policy_of
from .names import HTML
from .page import Page

CARD = "#cors"
# The form has no checkbox for OPTIONS, and would refuse these origins and drop the ID's line break.
UNUSUAL = f"""<CORSRule><ID>two&#10;lines</ID><AllowedMethod>OPTIONS</AllowedMethod><AllowedMethod>PUT</AllowedMethod>
<AllowedOrigin>{escape(HTML)}{"W" * 200}</AllowedOrigin><AllowedOrigin>https://unusual.example/</AllowedOrigin>
<AllowedHeader>a, b</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>0</MaxAgeSeconds></CORSRule>"""
CAN_READ = "return fetch(arguments[0], { method: 'GET', cache: 'no-store' }).then(({ ok }) => ok, () => false)"


def rule_for(origin: str, more: str = "") -> str:
    return f"<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>{origin}</AllowedOrigin>{more}</CORSRule>"


def store_rules(gateway: Gateway, bucket: str, *rules: str) -> None:
    gateway.configure(bucket, "cors", f"<CORSConfiguration>{''.join(rules)}</CORSConfiguration>")


def stored_rules(gateway: Gateway, bucket: str) -> list[list[tuple[str, str]]]:
    return [leaves(rule) for rule in gateway.xml(bucket, "cors")]


def can_read_unsigned(page: Page, path: str) -> bool:
    result = page.browser.run(CAN_READ, f"{page.protocol}://{page.endpoint}/{path}")
    # Chromium logs a refusal.
    page.browser.hear()
    return bool(result)


def rules(page: Page, gateway: Gateway) -> None:
    bucket, origin = gateway.create_bucket(), page.origin
    path, public = f"{bucket}/public", allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*", Principal="*")
    gateway.put(path)
    gateway.configure(bucket, "policy", json.dumps(policy_of(public)))
    gateway.expect("a script's read without a rule", can_read_unsigned(page, path), False)
    page.go(f"{bucket}/", "settings")
    page.press(CARD, "Create rule")
    for origins, error in (
        ("", "at least one origin"),
        ("app.example", "is not an origin"),
        ("https://app.example/", "is not an origin"),
        ("https://app.example:443", "is not an origin"),
        ("https://*.*.example", "more than one wildcard"),
    ):
        page.fill(CARD, AllowedOrigin=origins)
        page.press(CARD, "Save rule", error=error)
    page.fill(CARD, AllowedOrigin=f" {origin} \n\nhttps://*.example", ExposeHeader=HTML)
    page.press(CARD, "Save rule", error="is not a header name")
    page.fill(CARD, ID=HTML, AllowedHeader="*", ExposeHeader="ETag", MaxAgeSeconds="600")
    for method in ("GET", "HEAD"):
        page.press(CARD, method)
    page.press(CARD, "Save rule", error="at least one method")
    gateway.expect("the rules after refusals", gateway.status(bucket, "cors"), 404)

    page.press(CARD, "GET")
    page.press(CARD, "Save rule")
    expected = [
        ("AllowedHeader", "*"),
        ("AllowedMethod", "GET"),
        ("AllowedOrigin", origin),
        ("AllowedOrigin", "https://*.example"),
        ("ExposeHeader", "ETag"),
        ("ID", HTML),
        ("MaxAgeSeconds", "600"),
    ]
    gateway.expect("the new rule", stored_rules(gateway, bucket), [sorted(expected)])
    gateway.expect("a script's read with the rule", can_read_unsigned(page, path), True)
    page.press(CARD, "Delete", origin, asks=True)
    gateway.expect("a warning of the default", "every origin" in page.browser.run("return observed.questions[0]"), True)
    gateway.expect("the rules after deleting the last", gateway.status(bucket, "cors"), 404)


def edits(page: Page, gateway: Gateway) -> None:
    bucket, twin = gateway.create_bucket(), rule_for("https://twin.example")
    store_rules(gateway, bucket, UNUSUAL, twin, twin)
    page.go(f"{bucket}/", "settings")
    page.press(CARD, "Edit", "unusual")
    page.require_text(f"{CARD} .kept", "OPTIONS")
    page.picture("cors")
    store_rules(gateway, bucket, rule_for("https://meanwhile.example"), UNUSUAL, twin, twin)
    expected = stored_rules(gateway, bucket)
    page.press(CARD, "POST")
    page.fill(CARD, AllowedOrigin=page.value(f"{CARD} [name=AllowedOrigin]") + "\nhttps://new.example", ExposeHeader="")
    page.press(CARD, "Save rule")
    expected[1].remove(("ExposeHeader", "ETag"))
    expected[1] = sorted([*expected[1], ("AllowedMethod", "POST"), ("AllowedOrigin", "https://new.example")])
    gateway.expect("the rules after an edit", stored_rules(gateway, bucket), expected)
    page.press(CARD, "Delete", "twin", asks=True)
    gateway.expect("after deleting one of two equal rules", stored_rules(gateway, bucket), expected[:-1])

    page.press(CARD, "Edit", "meanwhile")
    store_rules(gateway, bucket, twin)
    page.press(CARD, "Save rule", error="has changed")
    page.press(CARD, "Delete", "meanwhile", error="has changed")
    gateway.expect("another client's rules", stored_rules(gateway, bucket), expected[-1:])


def no_lockout(page: Page, gateway: Gateway) -> None:
    """The rules exclude the console's origin, or allow it too little."""
    for origin, exposed in (("https://other.example", "Date"), ("*", "Date"), (page.origin, "not a name")):
        bucket = gateway.create_bucket()
        more = f"<AllowedMethod>HEAD</AllowedMethod><ExposeHeader>{exposed}</ExposeHeader>"
        store_rules(gateway, bucket, rule_for(origin, more))
        gateway.put(f"{bucket}/noted", headers={"x-amz-meta-note": "visible"})
        page.go(f"{bucket}/")
        page.upload({"new.txt": b"new"})
        gateway.expect("an upload", gateway.read(f"{bucket}/new.txt"), b"new")
        gateway.expect(
            f"the metadata under {origin}", read_details(page, "noted")["User metadata"], {"note": "visible"}
        )
        page.press("#tabs", "Settings")
        page.press(CARD, "Delete", origin)
        gateway.expect("the deleted rule", gateway.status(bucket, "cors"), 404)
