"""The website card, the marks of public buckets, and what a hosted page gains from a signed-in tab."""

import json

from servers import request

from .gateway import Gateway, allow, leaves, policy_of, texts
from .names import HTML
from .page import Page

CARD = "#website"
RULES = """<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument><RoutingRules><RoutingRule>
<Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith/></Redirect>
</RoutingRule></RoutingRules></WebsiteConfiguration>"""
ACCESS_OF = """
const row = [...document.querySelectorAll('#rows tr')].find(one => one.cells[0].textContent === arguments[0]);
return row.querySelector('[data-is=Access]').textContent;
"""
# What a script of the hosted page finds in its tab, and gets from the console's port and the S3 port.
PROBE = """
const [master, endpoint] = arguments;
const read = (url, options) => fetch(url, { credentials: 'include', ...options }).then(it => it.status, () => null);
const frame = document.body.appendChild(Object.assign(document.createElement('iframe'), { src: `${master}/ui/files` }));
const framed = new Promise(done => frame.addEventListener('load', () => done(frame.contentDocument?.title ?? null)));
const stored = [...Object.keys(sessionStorage), ...Object.keys(localStorage), document.cookie].join('');
return Promise.all([stored, framed, read(`${master}/ui/files`), read(`${endpoint}/`)]);
"""


def make_public(gateway: Gateway, bucket: str, action: str) -> None:
    statement = allow(action, f"arn:aws:s3:::{bucket}/*", Principal="*")
    gateway.configure(bucket, "policy", json.dumps(policy_of(statement)))


def card(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    page.go(f"{bucket}/", "settings")
    page.fill(CARD, mode="pages", error=HTML)
    page.press(CARD, "Save")
    expected = [("ErrorDocument/Key", HTML), ("IndexDocument/Suffix", "index.html")]
    gateway.expect("the documents", leaves(gateway.xml(bucket, "website")), expected)
    page.require_text(f"{CARD} .home", "index.html is not public")
    page.picture("website")
    page.press("#access", "Allow public download", asks=True)
    page.require_text(f"{CARD} .home", "no public object index.html")

    gateway.put(f"{bucket}/index.html", b"home")
    gateway.configure(bucket, "website", RULES)
    page.reload()
    gateway.expect("the warning", page.text(f"{CARD} .home"), "")
    host = page.text(f"{CARD} .address a").split("/")[2]
    address = f"127.0.0.1:{host.split(':')[1]}"
    home = request(address, "GET", "/", headers={"Host": host}, tls=page.tls)[2]
    gateway.expect("the page at the address", home, b"home")
    page.fill(CARD, index="home.html")
    page.press(CARD, "Save")
    gateway.expect("the kept rule", texts(gateway.xml(bucket, "website"), "KeyPrefixEquals"), ["old/"])

    page.fill(CARD, mode="redirect", host="https://example.com")
    page.press(CARD, "Save", asks=True, error="HostName")
    page.fill(CARD, host="example.com", protocol="https")
    page.press(CARD, "Save", asks=True)
    expected = [("RedirectAllRequestsTo/HostName", "example.com"), ("RedirectAllRequestsTo/Protocol", "https")]
    gateway.expect("the redirect", leaves(gateway.xml(bucket, "website")), expected)
    page.fill(CARD, mode="")
    page.press(CARD, "Save", asks=True)
    gateway.expect("the deleted website", gateway.status(bucket, "website"), 404)


def public_marks(page: Page, gateway: Gateway) -> None:
    private, readable, by_policy, by_acl = (gateway.create_bucket() for _ in range(4))
    make_public(gateway, readable, "s3:GetObject")
    make_public(gateway, by_policy, "s3:PutObject")
    gateway.call("PUT", by_acl, "acl", headers={"x-amz-acl": "public-read-write"})
    page.go()
    marks = [page.browser.run(ACCESS_OF, bucket) for bucket in (private, readable, by_policy, by_acl)]
    gateway.expect("the marks", marks, ["Not public", "Public", "Public write", "Public write"])
    page.picture("public-buckets")
    page.go(f"{by_policy}/", "settings")
    page.require_text("#access .state", "Public write")
    _, lister = gateway.create_user(allow("s3:ListBucket", f"arn:aws:s3:::{by_policy}"))
    page.sign_in(lister.access_key, lister.secret_key)
    gateway.expect("the mark for a key that may not ask", page.browser.run(ACCESS_OF, by_policy), "Unknown")


def isolation(page: Page, gateway: Gateway) -> None:
    """The bucket has the name of the console's host, so the two differ only in their ports."""
    gateway.call("PUT", "localhost")
    gateway.put("localhost/index.html", b"<title>Hosted</title><body>", {"content-type": "text/html"})
    gateway.configure("localhost", "website", RULES)
    make_public(gateway, "localhost", "s3:GetObject")
    port = gateway.call("GET", "localhost", "website")[0]["x-dulse-website-url"].rsplit(":", 1)[1]
    master, endpoint = (address.replace("127.0.0.1", "localhost") for address in (page.master, page.endpoint))
    console = Page(page.browser, master, endpoint, page.scratch, None, page.tls)
    console.sign_in(gateway.s3.access_key, gateway.s3.secret_key)
    gateway.expect("the console's session", page.browser.run("return Object.keys(sessionStorage)"), ["dulse"])

    page.browser.open(f"{page.protocol}://localhost:{port}")
    gateway.expect("the hosted page", page.browser.run("return document.title"), "Hosted")
    found = page.browser.run(PROBE, f"{page.protocol}://{master}", f"{page.protocol}://{endpoint}")
    gateway.expect("what the hosted page reads", found, ["", None, None, None])
    gateway.expect("the browser's cookies", page.browser._command("Storage.getCookies")["cookies"], [])
    # Chromium logs each refusal.
    page.browser.hear()
