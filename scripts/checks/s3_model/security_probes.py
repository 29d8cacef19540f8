"""The probes of access control and encryption. Importing this module registers them after those of probes.py."""

import json
import re
from typing import Any

from fixture import KEY, PUBLIC_POLICY, SENT, SOURCE_KEY, Fixture, expect
from gateway import CUSTOMER_KEY, OTHER_CUSTOMER_KEY, OTHER_USER, Refused, customer_key
from probes import ACCESS_DENIED, INVALID_ARGUMENT, WRITES, configuration, probe
from shapes import ALL_USERS, lookup

# Access control


def check_grant(f: Fixture, user: str | None, permission: str) -> None:
    """The ACL has this grant to OTHER_USER, or for None to everyone, and allows the grantee exactly that."""
    grants = f.call("GetObjectAcl" if f.object else "GetBucketAcl")["Grants"]
    field, grantee = ("ID", user) if user else ("URI", ALL_USERS)
    expect([grant["Permission"] for grant in grants if grant["Grantee"].get(field) == grantee], [permission])
    target = f"{f.bucket}/{KEY}" if f.object else f.bucket
    allowed = {
        "READ": f.gateway.allows(user, "GET", target),
        "READ_ACP": f.gateway.allows(user, "GET", f"{target}?acl"),
    }
    # WRITE means nothing on an object, and OTHER_USER may always upload.
    if not f.object and not user:
        allowed["WRITE"] = f.gateway.allows(user, "PUT", f"{f.bucket}/new")
    allowed["WRITE_ACP"] = f.gateway.allows(user, "PUT", f"{target}?acl", {"x-amz-acl": "private"})
    expect(allowed, {name: permission in (name, "FULL_CONTROL") for name in allowed})


@probe(r"\w+\.Grant\w+")
def grant_header(f: Fixture, value: str) -> None:
    f.rejects('id="no-such-user"', INVALID_ARGUMENT)
    f.write(value)
    check_grant(f, None, re.sub("(?<=[a-z])(?=[A-Z])", "_", f.member.removeprefix("Grant")).upper())


@probe(r"\w+\.AccessControlPolicy\.Owner\.ID")
def acl_owner(f: Fixture, _: Any) -> None:
    f.rejects(OTHER_USER, ACCESS_DENIED)
    f.send(lookup(f.base, f.path))
    check_grant(f, None, "READ")


@probe(r"\w+\.AccessControlPolicy\.Grants\..+")
def acl_grant(f: Fixture, value: str) -> None:
    """The first grant of the base document gives READ to everyone."""
    user = OTHER_USER if f.member == "ID" else None
    f.rejects("other", "400 MalformedXML" if f.member == "Permission" else INVALID_ARGUMENT)
    f.send(user or value)
    check_grant(f, user, value if f.member == "Permission" else "READ")


@probe(r"\w+\.(.+\.)?ObjectOwnership")
def ownership(f: Fixture, value: str) -> None:
    f.send(value)
    expect(lookup(f.call("GetBucketOwnershipControls"), "OwnershipControls.Rules.ObjectOwnership"), value)
    uploader_owns = []
    for headers in ({}, {"x-amz-acl": "bucket-owner-full-control"}):
        expect(f.gateway.allows(OTHER_USER, "PUT", f"{f.bucket}/{KEY}", headers), True)
        uploader_owns.append(f.call("GetObjectAcl")["Owner"]["ID"] == OTHER_USER)
    expect(uploader_owns, [value != "BucketOwnerEnforced", value == "ObjectWriter"])


@probe(r"PutBucketPolicy\.Policy")
def policy(f: Fixture, _: Any) -> None:
    f.call("PutObject")
    f.rejects(PUBLIC_POLICY.replace("s3:GetObject", "s3:Other"), "400 MalformedPolicy")
    expect(f.gateway.allows(None, "GET", f"{f.bucket}/{KEY}"), False)
    f.send(PUBLIC_POLICY)
    expect(f.gateway.allows(None, "GET", f"{f.bucket}/{KEY}"), True)
    expect(json.loads(f.call("GetBucketPolicy")["Policy"]), json.loads(PUBLIC_POLICY))


@probe(r"PutPublicAccessBlock\.\w+\.\w+")
def public_access_block(f: Fixture, _: Any) -> None:
    """Two settings refuse to make something public, and two disable what is public already."""
    f.base["PublicAccessBlockConfiguration"] = {}

    def publish() -> bool:
        try:
            if f.member.endswith("Acls"):
                f.call("PutObject", ACL="public-read")
            else:
                f.call("PutBucketPolicy", Policy=PUBLIC_POLICY)
        except Refused as refusal:
            expect(f"{refusal.status} {refusal.code}", ACCESS_DENIED)
            return False
        return True

    f.call("PutObject")
    for is_on in (False, True):
        f.send(is_on)
        expect(lookup(f.call("GetPublicAccessBlock"), f.path), is_on)
        blocks = f.member.startswith("Block")
        expect(publish(), not (is_on and blocks))
        expect(f.gateway.allows(None, "GET", f"{f.bucket}/{KEY}"), blocks or not is_on)


# Encryption


def check_master_key(f: Fixture, value: str) -> None:
    """`value` is an algorithm, or the name of a key."""
    found = f.call("GetObject")
    expected = {"AES256": ("AES256", None), "aws:kms": ("aws:kms", "default")}.get(value, ("aws:kms", value))
    expect((found.get("ServerSideEncryption"), found.get("SSEKMSKeyId"), found["Body"]), (*expected, SENT))


@probe(rf"{WRITES}\.(ServerSideEncryption|SSEKMSKeyId)")
def master_key(f: Fixture, value: str) -> None:
    if f.member == "SSEKMSKeyId":
        f.set("ServerSideEncryption", "aws:kms")
        f.rejects("no-such-key", "400 KMS.NotFoundException")
    f.write(value)
    check_master_key(f, value)


@probe(r"PutBucketEncryption\..+\.(SSEAlgorithm|KMSMasterKeyID)")
def default_encryption(f: Fixture, value: str) -> None:
    if f.member == "KMSMasterKeyID":
        f.rejects("no-such-key", "400 KMS.NotFoundException")
    configuration(f, value)
    f.call("PutObject", Body=SENT)
    check_master_key(f, value)


def set_customer_key(f: Fixture, key: bytes) -> Any:
    """Sets all three members, which are only valid together. Returns the value of the one under test."""
    f.base |= customer_key(key, f.member.partition("SSE")[0])
    return f.base[f.member]


def rejects_invalid_customer_key(f: Fixture) -> None:
    set_customer_key(f, CUSTOMER_KEY)
    if f.member.endswith("Algorithm"):
        f.rejects("AES128", "400 InvalidEncryptionAlgorithmError")
    else:
        f.rejects(customer_key(OTHER_CUSTOMER_KEY)[f.member.removeprefix("CopySource")], INVALID_ARGUMENT)


@probe(rf"{WRITES}\.SSECustomer\w+")
def new_customer_key(f: Fixture, _: Any) -> None:
    rejects_invalid_customer_key(f)
    f.upload_key = customer_key(CUSTOMER_KEY)
    f.write(f.base[f.member])
    expect(f.call("GetObject", **f.upload_key)["Body"], SENT)
    expect(f.gateway.raw.call("GET", f"{f.bucket}/{KEY}")[0], 400)


@probe(r"\w+\.(CopySource)?SSECustomer\w+")
def existing_customer_key(f: Fixture, _: Any) -> None:
    key, on_source = customer_key(CUSTOMER_KEY), f.member.startswith("CopySource")
    if f.upload_id and not on_source:
        f.upload_key = key
        f.start_upload(**key)
    else:
        f.call("PutObject", Key=SOURCE_KEY if on_source else KEY, Body=SENT, **key)
    rejects_invalid_customer_key(f)
    f.rejects(set_customer_key(f, OTHER_CUSTOMER_KEY), INVALID_ARGUMENT)
    expect(f.send(set_customer_key(f, CUSTOMER_KEY)).get("Body", SENT), SENT)
    if f.operation.startswith("UploadPart"):
        f.complete({"PartNumber": 1, "ETag": lookup(f.call("ListParts", **f.upload_key), "Parts.ETag")})
    if f.source or f.operation == "UploadPart":
        expect(f.call("GetObject", **f.upload_key)["Body"], SENT)
