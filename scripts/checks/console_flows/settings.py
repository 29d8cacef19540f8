"""A bucket's settings. Editing one must keep what the form cannot show."""

import json
from xml.sax.saxutils import escape

from .details import read_details
from .gateway import MASTER_KEY, Gateway, allow, leaves, policy_of, texts
from .names import FOLDER, HTML, file_name
from .page import Page

FILTERED_RULES = f"""<LifecycleConfiguration>
<Rule><ID>tagged</ID><Status>Enabled</Status><Filter><Tag><Key>kind</Key><Value>a b</Value></Tag></Filter>
  <Expiration><Date>2099-01-01T00:00:00Z</Date></Expiration></Rule>
<Rule><ID>sized</ID><Status>Disabled</Status>
  <Filter><And><Prefix> {escape(HTML)}&#13;&#10;</Prefix><Tag><Key>a</Key><Value>1</Value></Tag>
    <Tag><Key>b</Key><Value>2</Value></Tag><ObjectSizeGreaterThan>1000</ObjectSizeGreaterThan></And></Filter>
  <Expiration><Days>400</Days></Expiration></Rule>
<Rule><ID>legacy</ID><Status>Enabled</Status><Prefix>logs/</Prefix><Expiration><Days>30</Days></Expiration></Rule>
</LifecycleConfiguration>"""
IGNORE_PUBLIC_POLICY = """<PublicAccessBlockConfiguration>
<RestrictPublicBuckets>true</RestrictPublicBuckets>
</PublicAccessBlockConfiguration>"""
XSI = "http://www.w3.org/2001/XMLSchema-instance"
MINIMUM_SIZE = "x-amz-transition-default-minimum-object-size"


def quota(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket(is_versioned=True)
    for key in ("a", "a", "b"):
        gateway.put(f"{bucket}/{key}", bytes(1024))
    page.go(f"{bucket}/", "settings")
    gateway.expect("the usage", page.texts("#quota .numbers b"), ["3 KB", "2", "3"])
    page.fill("#quota", size="4.5", unit="1024", versions="10")
    page.press("#quota", "Save")
    gateway.expect("the quota", texts(gateway.xml(bucket, "usage"), "Quota/*"), ["4608", "10"])
    page.reload()
    page.fill("#quota", versions="")
    page.press("#quota", "Save")
    gateway.expect("the unedited limit", texts(gateway.xml(bucket, "usage"), "Quota/*"), ["4608"])
    page.picture("settings")
    page.press("#path", "Buckets")
    page.require_text("#rows", "3 KB in 2 objects (3 versions)", "66 % of 4.5 KB")
    page.picture("buckets")
    page.go(f"{bucket}/")
    # The server refuses the second before it has received it.
    page.upload({file_name("q"): bytes(2048), "large": bytes(64 << 20)}, error="quota")
    gateway.expect("the objects", gateway.keys(bucket), ["a", "b"])
    page.press("#tabs", "Settings")
    page.fill("#quota", size="")
    page.press("#quota", "Save")
    gateway.expect("no quota", texts(gateway.xml(bucket, "usage"), "Quota/*"), [])


def access(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    # The second would match if the wildcard in the prefix were not escaped.
    paths = [f"{bucket}/{key}" for key in (f"{FOLDER}a", f"{FOLDER.replace('*', 'x')}a", "other")]
    for path in paths:
        gateway.put(path)
    condition = {"StringEquals": {"aws:Referer": "<img class=injected>"}}
    custom = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/custom/*", Principal="*", Condition=condition, Sid="Custom")
    page.go(f"{bucket}/", "settings")
    # The page has not seen this statement.
    gateway.configure(bucket, "policy", json.dumps(policy_of(custom)))
    page.fill("#share", prefix=FOLDER)
    page.press("#share", "Allow public download", asks=True)
    gateway.expect("a public prefix", [gateway.anonymous_status(path) for path in paths], [200, 403, 403])
    gateway.expect("the custom statement", json.loads(gateway.read(bucket, "policy"))["Statement"][0], custom)
    gateway.expect("the listed prefixes", page.texts("#access tbody code"), [FOLDER])
    page.press("#share", "Allow public download", asks=True)
    page.press("#access", "Bucket policy")
    page.picture("access")
    page.press("#access", "Remove", FOLDER, asks=True)
    gateway.expect("a public bucket", [gateway.anonymous_status(path) for path in paths], [200, 200, 200])
    page.press("#share", "Make private", asks=True, error="A custom statement still makes the bucket public")
    gateway.expect("a private bucket", [gateway.anonymous_status(path) for path in paths], [403, 403, 403])
    gateway.expect("the custom statement", json.loads(gateway.read(bucket, "policy")), policy_of(custom))
    policy_editor(page, gateway, bucket)


def typed_prefixes(page: Page, gateway: Gateway) -> None:
    """A prefix opens what was meant, or is refused. The details of an object show its URL only while that works."""
    bucket = gateway.create_bucket()
    paths = [f"{bucket}/types/a ü+.txt", f"{bucket}/private"]
    for path in paths:
        gateway.put(path)
    page.go(f"{bucket}/", "settings")
    for typed in ("/types/", "types/*", f"s3://{bucket}/types/"):
        page.fill("#share", prefix=typed)
        page.press("#share", "Allow public download", asks=True)
        gateway.expect(f"after {typed}", [gateway.anonymous_status(path) for path in paths], [200, 403])
        page.press("#access", "Remove", "types/", asks=True)
    for typed, error in ((f"{bucket}/types/", "use types/"), ("*.txt", "has no wildcards")):
        page.fill("#share", prefix=typed)
        page.press("#share", "Allow public download", error=error)
    for typed in ("types/", "types/a"):
        page.fill("#share", prefix=typed)
        page.press("#share", "Allow public download", asks=True)
        page.require_text("#access", f"{typed} has 1 object.")
    page.press("#access", "Remove", "types/a", asks=True)
    page.require_text("#report", "stay public, because types/ is public")
    gateway.expect("a private object's URL", public_url(page, f"{bucket}/", "private"), "")
    status, _, body = page.get(public_url(page, f"{bucket}/types/", ".txt"))
    gateway.expect("a public object's URL", (status, body), (200, b"content"))

    gateway.configure(bucket, "publicAccessBlock", IGNORE_PUBLIC_POLICY)
    gateway.expect("the URL under Block Public Access", public_url(page, f"{bucket}/types/", ".txt"), "")
    policy = gateway.read(bucket, "policy")
    page.go(f"{bucket}/", "settings")
    page.fill("#share", prefix="private")
    page.press("#share", "Allow public download", error="Block Public Access would ignore this")
    gateway.expect("the policy after a refusal", gateway.read(bucket, "policy"), policy)


def public_url(page: Page, folder: str, row: str) -> str:
    page.go(folder)
    properties = read_details(page, row)["Properties"]
    return properties.get("Public URL", "") if isinstance(properties, dict) else properties


def policy_editor(page: Page, gateway: Gateway, bucket: str) -> None:
    page.fill("#policy", json=HTML)
    page.press("#policy", "Save policy", error="not valid JSON")
    page.fill("#policy", json='{"Statement": [{"Sid": "{\\":"}], "St\\u0061tement": []}')
    page.press("#policy", "Save policy", error="twice in one object")
    edited = policy_of(allow(HTML, f"arn:aws:s3:::{bucket}/other", Principal="*"))
    page.fill("#policy", json=json.dumps(edited))
    page.press("#policy", "Save policy", error="class=injected")
    edited["Statement"][0]["Action"] = "s3:GetObject"
    page.fill("#policy", json=json.dumps(edited))
    page.press("#policy", "Save policy")
    gateway.expect("the edited policy", json.loads(gateway.read(bucket, "policy")), edited)
    gateway.configure(bucket, "policy", json.dumps(edited | {"Id": "concurrent"}))
    page.press("#policy", "Save policy", error="has changed since it was loaded")
    page.reload()
    page.press("#access", "Bucket policy")
    page.fill("#policy", json="")
    page.press("#policy", "Save policy", asks=True)
    gateway.expect("no policy", gateway.status(bucket, "policy"), 404)


def acl(page: Page, gateway: Gateway) -> None:
    bucket = gateway.create_bucket()
    user, _ = gateway.create_user(allow("s3:ListAllMyBuckets", "*"))
    grantee = f'<Grantee xmlns:xsi="{XSI}" xsi:type="CanonicalUser"><ID>{user}</ID></Grantee>'
    grants = f"<AccessControlList><Grant>{grantee}<Permission>READ</Permission></Grant></AccessControlList>"
    gateway.configure(bucket, "acl", f"<AccessControlPolicy>{grants}</AccessControlPolicy>")
    private = leaves(gateway.xml(bucket, "acl"))
    page.go(f"{bucket}/", "settings")
    page.press("#acl", "Anyone can list")
    page.press("#acl", "Save", asks=True)
    gateway.expect("a public listing", gateway.anonymous_status(bucket), 200)
    page.press("#share", "Make private", asks=True)
    gateway.expect("a private listing", gateway.anonymous_status(bucket), 403)
    gateway.expect("the grant to a user", leaves(gateway.xml(bucket, "acl")), private)
    gateway.expect("the checkbox", page.value("#acl input"), False)

    page.press("#block", "Reject new public bucket policies")
    page.press("#block", "Save")
    blocked = [name for name, text in leaves(gateway.xml(bucket, "publicAccessBlock")) if text == "true"]
    gateway.expect("Block Public Access", blocked, ["BlockPublicPolicy"])
    page.press("#share", "Allow public download", asks=True, error="Access denied")
    page.fill("#ownership", ownership="BucketOwnerPreferred")
    page.press("#ownership", "Save")
    ownership = texts(gateway.xml(bucket, "ownershipControls"), "ObjectOwnership")
    gateway.expect("the ownership", ownership, ["BucketOwnerPreferred"])
    page.reload()
    shown = [page.value("[name=BlockPublicPolicy]"), page.value("[name=ownership]")]
    gateway.expect("the reloaded form", shown, [True, "BucketOwnerPreferred"])
    page.press("#block", "Reject new public bucket policies")
    page.press("#block", "Save", asks=True)
    gateway.expect("no block", texts(gateway.xml(bucket, "publicAccessBlock"), "BlockPublicPolicy"), ["false"])


def rules_of(gateway: Gateway, bucket: str) -> list[list[tuple[str, str]]]:
    return [leaves(rule) for rule in gateway.xml(bucket, "lifecycle")]


def lifecycle(page: Page, gateway: Gateway) -> None:
    bucket, name = gateway.create_bucket(), file_name("rule")
    gateway.put(f"{bucket}/{FOLDER}object")
    page.go(f"{bucket}/", "settings")
    # The page has not seen these rules.
    gateway.call("PUT", bucket, "lifecycle", FILTERED_RULES.encode(), {MINIMUM_SIZE: "varies_by_storage_class"})
    tagged, sized, legacy = rules_of(gateway, bucket)
    page.press("#lifecycle", "Create rule")
    page.fill("#lifecycle", rule=name, prefix=FOLDER)
    page.press("#lifecycle", "Save rule", error="at least one action")
    page.fill("#lifecycle", days="90", noncurrent="7", newer="3", uploads="2")
    page.press("#lifecycle", "Save rule", asks=True)
    created = [
        ("AbortIncompleteMultipartUpload/DaysAfterInitiation", "2"),
        ("Expiration/Days", "90"),
        ("Filter/Prefix", FOLDER),
        ("ID", name),
        ("NoncurrentVersionExpiration/NewerNoncurrentVersions", "3"),
        ("NoncurrentVersionExpiration/NoncurrentDays", "7"),
        ("Status", "Enabled"),
    ]
    gateway.expect("a new rule", rules_of(gateway, bucket), [tagged, sized, legacy, created])

    page.press("#lifecycle", "Edit", "sized")
    page.picture("lifecycle")
    page.fill("#lifecycle", days="500")
    page.press("#lifecycle", "Save rule")
    sized = sorted([leaf for leaf in sized if leaf[0] != "Expiration/Days"] + [("Expiration/Days", "500")])
    page.press("#lifecycle", "Edit", "tagged")
    page.fill("#lifecycle", prefix="/tmp/*")
    page.press("#lifecycle", "Save rule", asks=True)
    page.require_text("#lifecycle", "tmp/ has no objects yet")
    tagged = [(path.replace("Filter/", "Filter/And/"), text) for path, text in [*tagged, ("Filter/Prefix", "tmp/")]]
    page.press("#lifecycle", "Edit", "legacy")
    page.fill("#lifecycle", days="", status="Disabled")
    page.press("#lifecycle", "Delete expired delete markers")
    page.press("#lifecycle", "Save rule")
    legacy = [("Expiration/ExpiredObjectDeleteMarker", "true"), *legacy[1:-1], ("Status", "Disabled")]
    page.press("#lifecycle", "Delete", name, asks=True)
    gateway.expect("the edited rules", rules_of(gateway, bucket), [sorted(tagged), sized, legacy])
    gateway.expect("the header", gateway.call("GET", bucket, "lifecycle")[0][MINIMUM_SIZE], "varies_by_storage_class")
    for rule in ("tagged", "sized", "legacy"):
        page.press("#lifecycle", "Delete", rule, asks=True)
    gateway.expect("no rules", gateway.status(bucket, "lifecycle"), 404)


def encryption(page: Page, gateway: Gateway) -> None:
    bucket, name = gateway.create_bucket(), file_name("e")
    for algorithm, fields in (("AES256", {}), ("aws:kms", {"key": MASTER_KEY})):
        page.go(f"{bucket}/", "settings")
        page.fill("#encryption", algorithm=algorithm, **fields)
        page.press("#encryption", "Save")
        stored = texts(gateway.xml(bucket, "encryption"), "ApplyServerSideEncryptionByDefault/*")
        gateway.expect("the default encryption", sorted(stored), [algorithm, *fields.values()])
        page.press("#tabs", "Objects")
        page.upload({name: b"secret"})
        headers, content = gateway.call("GET", f"{bucket}/{name}")
        gateway.expect("an upload", (headers["x-amz-server-side-encryption"], content), (algorithm, b"secret"))
    page.press("#tabs", "Settings")
    gateway.expect("the reloaded form", page.value("#encryption [name=key]"), MASTER_KEY)
    page.fill("#encryption", algorithm="")
    page.press("#encryption", "Save", asks=True)
    gateway.expect("no default encryption", gateway.status(bucket, "encryption"), 404)


def events(page: Page, gateway: Gateway) -> None:
    bucket, card = gateway.create_bucket(), "#subscriptions"

    def stored(path: str) -> list[str]:
        return texts(gateway.xml(bucket, "notification"), f"QueueConfiguration/{path}")

    gateway.admin("s3", "target", "add", "hook", "--webhook=http://hook.invalid/", "--replace")
    page.go(f"{bucket}/", "settings")
    page.fill(card, destination="unknown")
    page.press(card, "Subscribe", error="does not exist")
    page.fill(card, **{"destination": "hook", "key-prefix": FOLDER})
    page.press(card, "Subscribe", error="wildcard")
    prefix = FOLDER.replace("*", "")
    page.fill(card, **{"destination": "hook", "key-prefix": prefix})
    page.press(card, "Subscribe")
    page.fill(card, **{"destination": "arn:minio:sqs::hook:webhook", "key-prefix": "logs/"})
    page.press(card, "Subscribe")
    gateway.expect("two rules", stored("Filter/S3Key/FilterRule/Value"), [prefix, "logs/"])
    page.picture("events")
    page.press(card, "Delete", "AWS", asks=True)
    gateway.expect("one rule", stored("Queue"), ["arn:minio:sqs::hook:webhook"])
