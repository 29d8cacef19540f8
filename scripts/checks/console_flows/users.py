"""Users, their policies and their access keys."""

import json
from urllib.parse import unquote

from accessibility import Keyboard

from launcher import wait_until
from s3_client import S3

from .details import read_details
from .gateway import Gateway, allow, policy_of, texts
from .names import FOLDER, HTML, bucket_name, iam_name
from .page import Page

EVERYTHING_IN_TAB = "return document.documentElement.outerHTML + JSON.stringify([sessionStorage, localStorage])"


def create_user(page: Page) -> str:
    user = iam_name()
    page.go(view="users")
    page.fill("#create-user", name=user)
    page.press("#create-user", "Create user")
    return user


def create_key(page: Page, gateway: Gateway, duration: str = "") -> S3:
    page.fill("#keys", duration=duration)
    page.press("#keys", "Create access key")
    _, access_key, secret_key = page.texts("#new-key code")
    page.picture("new-key")
    page.press("#new-key", "Done")
    gateway.expect("the secret after its dialog", secret_key in page.browser.run(EVERYTHING_IN_TAB), False)
    return gateway.client(access_key, secret_key)


def add_policy(page: Page, **fields: str) -> str:
    name = iam_name()
    page.press("#policies", "Add policy")
    page.fill("#policies", policy=name, **fields)
    page.picture("user")
    page.press("#policies", "Save policy")
    return name


def users(page: Page, gateway: Gateway) -> None:
    built_in = iam_name()
    gateway.admin("s3", "user", "add", built_in, "--bucket=photos", f"--bucket={bucket_name()}")
    page.press("#tabs", "Users")
    page.require_text("#rows", "photos:read")
    page.press("#view", built_in, built_in)
    page.require_text(".notice", "photos:read")
    page.require_text("#groups", "its own policies and built-in permissions")
    page.press("#path", "Users")
    page.fill("#create-user", name=HTML)
    page.press("#create-user", "Create user", error="name")
    user = create_user(page)
    gateway.expect("the new user", texts(gateway.iam("GetUser", UserName=user), "UserName"), [user])
    client = create_key(page, gateway)
    presets(page, gateway, client)
    policy_editor(page, gateway, user)

    page.press("#keys", "Deactivate", client.access_key, asks=True)
    gateway.expect_status("an inactive key", client, "GET", "", 403)
    page.press("#keys", "Activate", client.access_key)
    gateway.expect_status("an active key", client, "GET", "", 200)
    expiring = create_key(page, gateway, duration="86400")
    page.press("#keys", "Delete", client.access_key, asks=True)
    keys = gateway.iam("ListAccessKeys", UserName=user)
    gateway.expect("the keys", (texts(keys, "AccessKeyId"), len(texts(keys, "Expiration"))), ([expiring.access_key], 1))
    gateway.expect_status("an expiring key", expiring, "GET", "", 200)

    page.press("#path", "Users")
    page.picture("users")
    page.press("#view", "Delete", user, asks=True)
    gateway.expect("the deleted user", user in texts(gateway.iam("ListUsers"), "UserName"), False)
    gateway.expect_status("a deleted user's key", expiring, "GET", "", 403)


def presets(page: Page, gateway: Gateway, client: S3) -> None:
    bucket = gateway.create_bucket()
    inside, outside = f"{bucket}/{FOLDER}a", f"{bucket}/{FOLDER.replace('*', 'x')}a"
    gateway.put(inside)
    gateway.expect_status("no policy", client, "GET", inside, 403)
    read_only = add_policy(page, preset="read-only", bucket=bucket)
    gateway.expect_status("read-only", client, "GET", inside, 200)
    gateway.expect_status("read-only", client, "PUT", inside, 403)
    add_policy(page, preset="read-write", bucket=bucket, prefix=FOLDER)
    gateway.expect_status("inside the prefix", client, "PUT", inside, 200)
    gateway.expect_status("outside the prefix", client, "PUT", outside, 403)
    page.press("#policies", "Delete", read_only, asks=True)
    gateway.expect_status("a deleted policy", client, "GET", bucket, 403)
    add_policy(page, preset="administrator")
    gateway.expect_status("an administrator", client, "PUT", outside, 200)


def policy_editor(page: Page, gateway: Gateway, user: str) -> None:
    policy = policy_of(allow("s3:GetObject", "arn:aws:s3:::bucket/<img class=injected> ü+%41&"))
    name = add_policy(page, json=json.dumps(policy))
    page.press("#policies", "Edit", name)
    gateway.expect("the editor's text", json.loads(page.value("#policies textarea")), policy)
    # Near the limit of 20 KiB, of characters that a URL must encode.
    policy["Statement"] += [allow("s3:GetObject", f"arn:aws:s3:::bucket/{'/' * 900}")] * 20
    page.fill("#policies", json=json.dumps(policy_of(*policy["Statement"] * 2)))
    page.press("#policies", "Save policy", error="must not exceed 20 KiB")
    page.fill("#policies", json=json.dumps(policy, indent=8))
    page.press("#policies", "Save policy")
    stored = texts(gateway.iam("GetUserPolicy", UserName=user, PolicyName=name), "PolicyDocument")[0]
    gateway.expect("the edited policy", json.loads(unquote(stored)), policy)


def typed_presets(page: Page, gateway: Gateway) -> None:
    """A preset grants what was meant, or is refused."""
    buckets = [gateway.create_bucket() for _ in range(2)]
    user = create_user(page)
    client = create_key(page, gateway)
    page.press("#policies", "Add policy")
    offered = "return [...document.querySelector('#policies [name=bucket]').list.options].map(option => option.value)"
    wait_until("the buckets are offered", lambda: set(buckets) <= set(page.browser.run(offered)))
    page.fill("#policies", policy="refused", preset="read-only", bucket="missing")
    page.press("#policies", "Save policy", error="There is no bucket missing")
    page.fill("#policies", bucket=buckets[0], prefix="*.png")
    page.press("#policies", "Save policy", error="has no wildcards")
    gateway.expect("a refused policy", texts(gateway.iam("ListUserPolicies", UserName=user), "member"), [])
    page.press("#policies", "Cancel")
    for bucket, typed in zip(buckets, (f"s3://{buckets[0]}", buckets[1].upper()), strict=True):
        gateway.put(f"{bucket}/types/object")
        add_policy(page, preset="read-only", bucket=typed, prefix="/types/*")
        gateway.expect_status(f"the preset for {typed}", client, "GET", f"{bucket}/types/object", 200)


def read_only_preset(page: Page, gateway: Gateway) -> None:
    """It is enough for all that an object's dialog shows."""
    bucket = gateway.create_bucket(is_versioned=True)
    version = gateway.put(f"{bucket}/object.txt")
    create_user(page)
    add_policy(page, preset="read-only", bucket=bucket)
    client = create_key(page, gateway)
    gateway.expect_status("the new key", client, "GET", f"{bucket}/object.txt", 200)
    page.sign_in(client.access_key, client.secret_key)
    for view, row in (("", "object.txt"), ("versions", version)):
        page.go(f"{bucket}/", view)
        found = read_details(page, row)
        gateway.expect("the lock", found["Object lock"], {"Retention": "None", "Legal hold": "None"})
        gateway.expect(f"a refusal in {found}", "denied" in str(found), False)


def read_write_preset(page: Page, gateway: Gateway) -> None:
    """It is enough to empty a bucket without versioning."""
    bucket = gateway.create_bucket()
    gateway.put(f"{bucket}/object")
    create_user(page)
    add_policy(page, preset="read-write", bucket=bucket)
    client = create_key(page, gateway)
    gateway.expect_status("the new key", client, "GET", f"{bucket}/object", 200)
    page.sign_in(client.access_key, client.secret_key)
    page.browser.run("observed.typed = arguments[0]", bucket)
    page.press("#view", "Empty", bucket, asks=True)
    gateway.expect("the emptied bucket", gateway.keys(bucket), [])


def copied_secret(page: Page, gateway: Gateway) -> None:
    create_user(page)
    page.press("#keys", "Create access key")
    secret_key = page.texts("#new-key code")[2]
    page.press("#new-key", "Copy the secret key")
    page.require_text("#new-key .status", "Copied")
    page.press("#new-key", "Done")
    page.go(view="users")
    page.browser.click("#create-user [name=name]")
    Keyboard(page.browser).paste()
    gateway.expect("the clipboard", page.value("#create-user [name=name]"), secret_key)
