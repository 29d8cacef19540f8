"""Signs in with a real Keycloak: to the console and the admin pages in Chromium, and with boto3.

    scripts/check sso [--pictures DIR]

Keycloak is set up, and declared to dulse, as docs/reference/identity.md says, with that page's file and address. A
member of a group sees only that group's bucket, and only an administrator runs an action. boto3 gets nothing but
environment variables and a token file. Both must survive a rotation of Keycloak's keys, and its outage. Each refusal
must be explained, and no token or secret may reach dulse's debug log or access log. Exit 1 on a violation.

Needs Java 17, Maven, chromium, chromedriver, openssl, iproute2, and root or user namespaces.
"""

import argparse
import contextlib
import json
import os
import re
import socket
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

import keycloak
from keycloak import ADMINISTRATOR, MEMBER, OUTSIDER, Keycloak
from person import Person

from aws_clients import ACCOUNT_ID
from browser import Browser
from dulse_process import Dulse
from entry import run_check
from expectations import Expectations
from isolation import isolate
from launcher import attempt, reserve_port
from s3_endpoints import ACCESS_KEY, SECRET_KEY, Certificates
from servers import get_json, say

MANUAL = Path(__file__).resolve().parents[3] / "docs/reference/identity.md"
OWN_BUCKET, OTHER_BUCKET = "photos", "salaries"
# A gateway asks a provider for its keys at most this often.
KEY_FETCH_INTERVAL_S = 10
SHORT_SESSION_S = 5
# Identity tokens and session tokens are JSON objects in base64.
ANY_TOKEN = re.compile(r"eyJ[\w-]{20,}")
APPLICATION = f"""
import boto3
s3 = boto3.client("s3")
s3.put_object(Bucket="{OWN_BUCKET}", Key="by-boto3", Body=b"boto3")
print(*(bucket["Name"] for bucket in s3.list_buckets()["Buckets"]))
"""


@dataclass
class Trial:
    scratch: Path
    provider: Keycloak
    server: Dulse
    # The origin of the console's own port.
    console: str
    person: Person
    expect: Expectations

    @property
    def master(self) -> str:
        return f"http://{self.server.master}"

    def declare(self) -> None:
        section = MANUAL.read_text().split("## Sign in with Keycloak")[1]
        file = self.scratch / "s3.toml"
        file.write_text(section.split("```toml\n")[1].split("```")[0])
        self.server.admin("s3", "apply", file)

    def token(self, user: str) -> str:
        return self.provider.identity_token(user, f"{self.master}/ui/s3")

    def boto3(self, token: str) -> str:
        """The buckets that an application sees, or its error."""
        file = self.scratch / "token"
        file.write_text(token)
        env = {
            "HOME": str(self.scratch),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_MAX_ATTEMPTS": "1",
            "AWS_ENDPOINT_URL": self.server.url,
            "AWS_REGION": "us-east-1",
            "AWS_ROLE_ARN": f"arn:aws:iam::{ACCOUNT_ID}:role/staff",
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(file),
        }
        done = attempt(sys.executable, "-c", APPLICATION, env=env, limit_s=120)
        return (done.stderr if done.returncode else done.stdout).strip().splitlines()[-1]

    def sign_in_member(self, when: str, url: str = "") -> None:
        self.person.arrive(url or f"{self.master}/ui/s3")
        self.expect.equal(f"the member's sign-in {when}", self.person.sign_in(MEMBER), "")
        self.expect.equal(f"the member's buckets {when}", self.person.buckets(), [OWN_BUCKET])


def console(trial: Trial) -> None:
    person, expect = trial.person, trial.expect
    place = f"{trial.master}/ui/files#{OWN_BUCKET}/2026/"
    person.arrive(place)
    person.wait_for("#providers", keycloak.HOST)
    person.look("sign-in")
    expect.equal("the member's sign-in", person.sign_in(MEMBER), "")
    expect.equal("the place after it", (person.url, person.texts("#rows .name a")), (place, ["beach.jpg"]))
    expect.equal("who is signed in", person.text("#identity"), MEMBER)
    expect.equal("codes in the history", [url for url in person.history() if re.search("[?&]code=", url)], [])
    stored = person.browser.run("return [localStorage.length, Object.keys(sessionStorage).sort()]")
    expect.equal("what the browser stores", stored, [0, ["check", "dulse"]])
    expect.equal("the member's buckets", person.buckets(), [OWN_BUCKET])
    person.look("member")
    person.show(f"#{OTHER_BUCKET}/")
    expect.contains("another group's bucket", person.text(".listing"), "Access denied")
    person.browser.open(f"{trial.master}/ui/s3?code=used&state=used")
    person.wait_for("#identity", MEMBER)
    person.browser.click("#leave")
    person.wait_for("#providers", keycloak.HOST)

    trial.sign_in_member("on the console's own port", f"{trial.console}/")
    expect.equal("the place on that port", person.url, f"{trial.console}/#")
    person.arrive(f"{trial.master}/ui/s3")
    person.browser.type("[name=access]", ACCESS_KEY)
    person.browser.type("[name=secret]", f"{SECRET_KEY}\n")
    person.wait_for("#identity", ACCESS_KEY)
    expect.equal("the buckets of a key", person.buckets(), [OWN_BUCKET, OTHER_BUCKET])


def refusals(trial: Trial) -> None:
    person, expect, url = trial.person, trial.expect, f"{trial.master}/ui/s3"
    person.arrive(url)
    expect.contains("someone outside the groups", person.sign_in(OUTSIDER), "trust policy does not admit")
    person.look("refused")
    for field, message in (
        ("state", "not started in this tab"),
        ("nonce", "no identity token for this sign-in"),
        ("verifier", "refused the sign-in: PKCE"),
        ("issuer", "not from the provider"),
    ):
        person.arrive(url, attempt={field: "other".ljust(43, "x")})
        expect.contains(f"a response for another {field}", person.sign_in(MEMBER), message)
        expect.equal("the URL and the session after it", (person.url, person.texts("#files")), (url, []))
    elsewhere = f"{url}?next={quote(f'{trial.console}/ui', safe='')}"
    person.arrive(elsewhere)
    person.sign_in(MEMBER)
    expect.equal("a link that leads to another origin", person.url, elsewhere)


def expiry(trial: Trial) -> None:
    person, expect, place = trial.person, trial.expect, f"{trial.master}/ui/s3#{OWN_BUCKET}/2026/"
    person.arrive(place, seconds=SHORT_SESSION_S)
    expect.equal("a short session", person.sign_in(MEMBER), "")
    time.sleep(SHORT_SESSION_S)
    person.show(place)
    person.wait_for("#note", "The session has expired")
    person.look("expired")
    person.browser.run("sessionStorage.removeItem('check')")
    person.browser.open(f"{trial.master}/ui/volumes")
    person.browser.run("document.querySelector('[data-action=scrub]').click()")
    person.wait_for("#action-message", "The session has expired")
    person.browser.open(place)
    person.wait_for("#note", "The session has expired")
    expect.equal("the next sign-in", person.sign_in(MEMBER), "")
    expect.equal("the place after it", (person.url, person.texts("#rows .name a")), (place, ["beach.jpg"]))


def admin_pages(trial: Trial) -> None:
    person, expect, place = trial.person, trial.expect, f"{trial.master}/ui/volumes?q=s3"

    def actions() -> int:
        events = get_json(trial.server.master, "/cluster/events?kinds=all")["events"]
        return sum(event["kind"] == "action" for event in events)

    def sign_in_from_dialog(user: str) -> None:
        person.arrive(place)
        person.browser.run("document.querySelector('[data-action=scrub]').click()")
        person.look("dialog")
        person.browser.click("#action-console")
        person.sign_in(user)
        person.wait_for("#action-title", "Scrub all volumes")
        expect.equal(f"the page after the sign-in of {user}", person.url, place)

    sign_in_from_dialog(MEMBER)
    person.wait_for("#action-message", f"refused {MEMBER}, who must be allowed admin:ManageCluster")
    person.look("dialog-refused")
    expect.equal("the member's actions", actions(), 0)
    person.browser.open(f"{trial.master}/ui/s3")
    person.wait_for("#rows", OWN_BUCKET)

    sign_in_from_dialog(ADMINISTRATOR)
    person.wait_for("#action-message", "will be read")
    person.look("dialog-preview")
    person.browser.click("#action-next")
    person.wait_for("#action-message", "no errors")
    expect.equal("the administrator's actions", actions(), 1)
    person.browser.open(f"{trial.master}/ui/s3")
    person.wait_for("#identity", ADMINISTRATOR)
    expect.equal("the administrator's buckets", person.buckets(), [OWN_BUCKET, OTHER_BUCKET])
    person.show("#?roles=staff")
    expect.contains("the role's page", person.text(".notice"), 'group "/editors" joins editors')


def applications(trial: Trial) -> None:
    expect = trial.expect
    expect.equal("boto3 as the member", trial.boto3(trial.token(MEMBER)), OWN_BUCKET)
    expect.equal("its upload", trial.server.s3.call("GET", f"{OWN_BUCKET}/by-boto3")[2], b"boto3")
    expect.equal("boto3 as the administrator", trial.boto3(trial.token(ADMINISTRATOR)), f"{OWN_BUCKET} {OTHER_BUCKET}")
    expect.contains("boto3 as an outsider", trial.boto3(trial.token(OUTSIDER)), "AccessDenied")


def rotation(trial: Trial) -> None:
    old = trial.token(MEMBER)
    trial.sign_in_member("before the rotation")
    trial.provider.rotate_keys()
    trial.expect.equal("boto3 with the new key", trial.boto3(trial.token(MEMBER)), OWN_BUCKET)
    trial.expect.contains("boto3 with the withdrawn key", trial.boto3(old), "InvalidIdentityToken")
    trial.expect.equal("a session from before the rotation", trial.person.buckets(), [OWN_BUCKET])
    trial.sign_in_member("after the rotation")


def outage(trial: Trial) -> None:
    person, expect = trial.person, trial.expect
    trial.sign_in_member("before the outage")
    known = trial.token(MEMBER)
    # Only a key that the gateway has not seen makes it notice the outage.
    trial.provider.rotate_keys()
    unknown = trial.token(MEMBER)
    with trial.provider.outage():
        expect.equal("a session during the outage", person.buckets(), [OWN_BUCKET])
        person.arrive(f"{trial.master}/ui/s3")
        expect.contains("a sign-in during the outage", person.sign_in(MEMBER), "Cannot reach the provider")
        expect.contains("boto3 with a key that cannot be fetched", trial.boto3(unknown), "IDPCommunicationError")
        expect.equal("boto3 during the outage", trial.boto3(known), OWN_BUCKET)
    time.sleep(KEY_FETCH_INTERVAL_S)
    expect.equal("the same page's sign-in after the outage", person.sign_in(MEMBER), "")
    expect.equal("boto3 after the outage", trial.boto3(unknown), OWN_BUCKET)


def revocation(trial: Trial) -> None:
    trial.sign_in_member("before the revocation")
    arn = f"arn:aws:iam::{ACCOUNT_ID}:oidc-provider/{keycloak.ISSUER.removeprefix('https://')}"
    query = f"Action=DeleteOpenIDConnectProvider&OpenIDConnectProviderArn={quote(arn, safe='')}"
    trial.expect.equal("deleting the provider", trial.server.s3.call("POST", "", query=query)[0], 200)
    trial.person.show("#")
    trial.person.wait_for("#note", "The session was revoked")
    trial.expect.equal("the providers afterwards", trial.person.texts("#providers button"), [])


def logs(trial: Trial, access_log: Path) -> None:
    trial.server.stop()
    secrets = {*trial.person.secrets, keycloak.PASSWORD, SECRET_KEY}
    for path in (trial.server.log_path, access_log):
        text = path.read_text()
        found = [secret for secret in secrets if secret in text] + ANY_TOKEN.findall(text)
        trial.expect.equal(f"tokens and secrets in {path.name}", found, [])
    for line in ("has assumed the role staff, with access key DULSETMP", 'does not admit the claims {"groups": ['):
        trial.expect.contains("the log", trial.server.log_path.read_text(), line)
    entries = [json.loads(line) for line in access_log.read_text().splitlines()]
    subjects = {entry["subject"] for entry in entries if entry["operation"] == "ListBuckets" and entry.get("subject")}
    trial.expect.equal("the people who have listed buckets, by the access log", len(subjects), 2)


def check(scratch: Path, provider: Keycloak, pictures: Path | None) -> Expectations:
    console_address, access_log = f"127.0.0.1:{reserve_port()}", scratch / "access.log"
    flags = [f"--s3-console={console_address}", f"--s3-access-log={access_log}"]
    settings = {"SSL_CERT_FILE": str(provider.tls.ca), "RUST_LOG": "debug,openraft=warn"}
    server = Dulse(scratch / "dulse", *flags, settings=settings)
    with server, contextlib.closing(Browser()) as browser:
        trial = Trial(scratch, provider, server, f"http://{console_address}", Person(browser, pictures), Expectations())
        provider.create_realm([f"{origin}/ui/s3" for origin in (trial.master, trial.console)])
        trial.declare()
        for path in (OWN_BUCKET, OTHER_BUCKET, f"{OWN_BUCKET}/2026/beach.jpg"):
            body = bytes(100_000 if "/" in path else 0)
            trial.expect.equal(f"PUT {path}", server.s3.call("PUT", path, body)[0], 200)
        for stage in (console, refusals, expiry, admin_pages, applications, rotation, outage, revocation):
            say(stage.__name__)
            stage(trial)
            trial.expect.equal(f"script errors in {stage.__name__}", trial.person.script_errors(), [])
        logs(trial, access_log)
    return trial.expect


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pictures", type=Path)
    options = parser.parse_args()
    if options.pictures:
        options.pictures.mkdir(parents=True, exist_ok=True)
    scratch = Path(os.environ["SCRATCH"])
    home = keycloak.install(Path(os.environ["CHECK_CACHE"]))
    tls = Certificates(scratch / "certificates", [keycloak.HOST])
    # Java looks up the machine's own name.
    isolate(scratch, [keycloak.HOST, socket.gethostname()])
    with Keycloak(home, scratch, tls) as provider:
        expect = check(scratch, provider, options.pictures)
    print(f"Keycloak {keycloak.VERSION}: {expect.met} expectations met, {expect.violated} violated")
    return int(expect.violated > 0)


if __name__ == "__main__":
    run_check(main)
