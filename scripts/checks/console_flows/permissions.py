"""Sign-in, and the console with keys that may do little."""

import json

from .archives import contents, download_archive
from .cors import rule_for, store_rules
from .gateway import Gateway, allow, policy_of, texts
from .names import FOLDER, bucket_name, file_name, iam_name
from .page import Page
from .settings import FILTERED_RULES
from .sharing import assume_role, fetch_shared
from .users import add_policy, create_key, create_user

DENIED = "Access denied"
SETTINGS = "versions usage versioning encryption policy acl publicAccessBlock ownershipControls lifecycle cors website"


def sign_in(page: Page, gateway: Gateway) -> None:
    page.sign_in("unknown", "secret", error="The access key does not exist")
    page.sign_in(gateway.s3.access_key, "wrong", error="The secret key is incorrect")
    page.picture("sign-in")
    bucket, name = gateway.create_bucket(), file_name("t")
    _, client = gateway.create_user(allow("*", "*"))
    page.sign_in(*assume_role(Gateway(client, gateway.admin), 3600))
    page.go(f"{bucket}/")
    page.upload({name: b"temporary"})
    gateway.expect("an upload with a session token", gateway.read(f"{bucket}/{name}"), b"temporary")
    page.press(".account", "Sign out")
    gateway.expect("the stored credentials", page.browser.run("return sessionStorage.length"), 0)


def snapshot(gateway: Gateway, bucket: str, user: str) -> object:
    """Everything that the console can change."""
    responses = [gateway.s3.call("GET", bucket, query=setting) for setting in SETTINGS.split()]
    return (
        [body if status == 200 else status for status, _, body in responses],
        texts(gateway.xml("", ""), "Name"),
        texts(gateway.iam("ListUsers"), "UserName"),
        texts(gateway.iam("ListAccessKeys", UserName=user), "member/*"),
        texts(gateway.iam("ListUserPolicies", UserName=user), "member"),
    )


def read_only(page: Page, gateway: Gateway) -> None:
    bucket, empty, name = gateway.create_bucket(is_versioned=True), gateway.create_bucket(), file_name("r")
    old = gateway.put(f"{bucket}/{name}")
    for key in (name, "deleted", f"{FOLDER}inner"):
        gateway.put(f"{bucket}/{key}")
    gateway.call("DELETE", f"{bucket}/deleted")
    gateway.configure(bucket, "lifecycle", FILTERED_RULES)
    store_rules(gateway, bucket, rule_for("https://app.example"))
    public = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/public/*", Principal="*")
    gateway.configure(bucket, "policy", json.dumps(policy_of(public)))
    # It can read everything, so that it sees every control.
    user, reader = gateway.create_user(allow(["s3:Get*", "s3:List*", "iam:Get*", "iam:List*"], "*"))
    built_in = gateway.create_read_only_key()
    before = snapshot(gateway, bucket, user)
    for client in (built_in, reader):
        page.sign_in(client.access_key, client.secret_key)
        page.fill("#make", name=bucket_name())
        page.press("#make", "Create bucket", error=DENIED)
        page.press("#view", "Delete", empty, error=DENIED)
        try_objects(page, bucket, name, old)
        page.go(f"{bucket}/", "settings")
        try_settings(page)
        if client is built_in:
            page.require_text(".denied", "Access control list")
            page.picture("denied")
            page.go(view="users", error=DENIED)
    page.press("#acl", "Anyone can list")
    page.press("#acl", "Save", error=DENIED)
    try_users(page, user)
    gateway.expect("the state after a read-only key's attempts", snapshot(gateway, bucket, user), before)


def try_objects(page: Page, bucket: str, name: str, old_version: str) -> None:
    page.go(f"{bucket}/")
    page.press_in_object("Delete", name, error=DENIED)
    page.select(FOLDER)
    page.press(".selection", "Delete", error=DENIED)
    page.press(".selection", "Select all")
    page.press(".selection", "Delete", error=DENIED)
    page.upload({name: b"changed", "other": b"new"}, error=DENIED)
    page.require_text("#uploads", "2 of 2 files", "“write”")
    page.press("#uploads", "Dismiss")
    page.press("#tabs", "Versions")
    page.press("#view", "Restore", old_version, error=DENIED)
    page.press("#view", "Restore", "Delete marker", error=DENIED)
    page.press_in_object("Delete", old_version, error=DENIED)
    page.press(".selection", "Select all")
    page.press(".selection", "Delete permanently", error=DENIED)


def try_settings(page: Page) -> None:
    page.fill("#quota", size="1")
    page.fill("#encryption", algorithm="AES256")
    page.fill("#ownership", ownership="BucketOwnerPreferred")
    page.fill("#website", mode="pages")
    for card in ("#quota", "#encryption", "#block", "#ownership", "#website"):
        page.press(card, "Save", error=DENIED)
    page.press("#versioning", "Suspend versioning", error=DENIED)
    page.press("#access", "Bucket policy")
    for label in ("Allow public download", "Make private", "Remove", "Save policy"):
        page.press("#access", label, error=DENIED)
    page.press("#cors", "Delete", error=DENIED)
    page.press("#cors", "Edit")
    page.fill("#cors", AllowedOrigin="*")
    page.press("#cors", "Save rule", error=DENIED)
    page.press("#lifecycle", "Delete", "legacy", error=DENIED)
    page.press("#lifecycle", "Edit", "legacy")
    page.fill("#lifecycle", days="1")
    page.press("#lifecycle", "Save rule", error=DENIED)


def try_users(page: Page, user: str) -> None:
    page.go(view="users")
    page.fill("#create-user", name=iam_name())
    page.press("#create-user", "Create user", error=DENIED)
    page.press("#view", "Delete", user, error=DENIED)
    page.press("#view", user, user)
    for label in ("Create access key", "Deactivate", "Delete"):
        page.press("#keys", label, error=DENIED)
    page.press("#policies", "Delete", error=DENIED)
    page.press("#policies", "Add policy")
    page.fill("#policies", policy="more", preset="administrator")
    page.press("#policies", "Save policy", error=DENIED)


def one_prefix(page: Page, gateway: Gateway) -> None:
    """The read-write preset is enough to work in its prefix, and one readable object can be found by its name."""
    bucket, name = gateway.create_bucket(is_versioned=True), file_name("p")
    old = gateway.put(f"{bucket}/{FOLDER}{name}", b"old")
    gateway.put(f"{bucket}/single", b"single")
    create_user(page)
    no_buckets = {"Effect": "Deny", "Action": "s3:ListAllMyBuckets", "Resource": "*"}
    add_policy(page, json=json.dumps(policy_of(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/single"), no_buckets)))
    add_policy(page, preset="read-write", bucket=bucket, prefix=FOLDER)
    page.require_text("#policies", "has 1 object.")
    client = create_key(page, gateway)
    gateway.expect_status("the new key", client, "GET", f"{bucket}/{FOLDER}{name}", 200)

    page.sign_in(client.access_key, client.secret_key)
    page.require_text(".listing", "may not list buckets")
    page.picture("few-permissions")
    page.fill("#open", path=bucket)
    page.press("#open", "Open")
    gateway.expect("the prefixes that are offered", page.texts(".prefixes a"), [FOLDER])
    page.fill("#find", prefix="single")
    page.press("#find", "Find")
    gateway.expect("an object that cannot be listed", fetch_shared(page, "single"), [b"single"])
    page.select("single")
    gateway.expect("its archive", contents(download_archive(page, ".selection")), {f"{bucket}/single": b"single"})
    page.go(f"{bucket}/")
    page.press(".prefixes", FOLDER)
    page.upload({name: b"new"})
    gateway.expect("an upload", gateway.read(f"{bucket}/{FOLDER}{name}"), b"new")
    page.press_in_object("Delete", name, asks=True)
    gateway.expect("a deletion", gateway.keys(bucket), ["single"])
    page.press("#tabs", "Versions")
    page.press("#view", "Restore", "Delete marker", asks=True)
    gateway.expect("an object that is undeleted by a copy", gateway.read(f"{bucket}/{FOLDER}{name}"), b"new")
    page.press("#view", "Restore", old, asks=True)
    gateway.expect("a restored version", gateway.read(f"{bucket}/{FOLDER}{name}"), b"old")
    page.press("#tabs", "Settings")
    page.require_text(".denied", "Lifecycle rules")
