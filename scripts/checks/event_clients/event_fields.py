"""Compares each field of the events with MinIO's, and with "Event message structure" in the Amazon S3 User Guide."""

import itertools
import re
from collections import Counter
from fnmatch import fnmatchcase
from typing import Any
from urllib.parse import quote_plus

from event_requests import KEY, Step, lock_requests, object_requests
from event_scene import MINIO_ARN, Scene, aws_arn

ABSENT, WELL_FORMED = "(absent)", "(well formed)"
# Fields whose values depend on the server or the moment.
FORMS = {
    "eventTime": r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z",
    "principalId": r".+",
    "sequencer": r"[0-9A-F]{16}",
    "versionId": r".+",
    "x-amz-id-2": r".+",
    "x-amz-request-id": r".+",
    "x-minio-deployment-id": r"[0-9a-f-]{32,36}",
    "x-minio-origin-endpoint": r"http://127[.\d]+:\d+",
}
# Patterns of a request and a field, and how dulse differs from MinIO there.
KNOWN_DIFFERENCES = {
    ("*", "responseElements.content-length"): "dulse omits the length of the response, which follows the commit",
    ("* POST", "*.principalId"): "MinIO leaves the principal of a form upload empty",
    ("*", "s3.object.userMetadata.x-amz-object-lock-*"): "dulse does not list retention and legal hold as metadata",
}


def flatten(value: Any, path: str = "") -> dict[str, Any]:
    if not isinstance(value, dict):
        return {path.removeprefix("."): value}
    return {name: leaf for key, child in value.items() for name, leaf in flatten(child, f"{path}.{key}").items()}


def fields_of(message: Any) -> dict[str, Any]:
    [record] = message["Records"]
    return flatten(record | {name: value for name, value in message.items() if name != "Records"})


def generalize(name: str, value: Any) -> Any:
    form = FORMS.get(name.rpartition(".")[2])
    return WELL_FORMED if form and isinstance(value, str) and re.fullmatch(form, value) else value


def collect(scene: Scene, alias: str, s3: Any) -> dict[str, dict[str, Any]]:
    """The fields of each request's event in MinIO's format."""
    events = {}
    for bucket, is_versioned in (("plain", False), ("versioned", True)):
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=is_versioned)
        scene.mc.run("event", "add", f"{alias}/{bucket}", MINIO_ARN, "--event=put,delete")
        locking = lock_requests(s3, bucket) if is_versioned else ()
        for step in itertools.chain(object_requests(s3, bucket, is_versioned), locking):
            fields = fields_of(scene.next_message(f"{step.label} at {alias}"))
            events[f"{bucket} {step.label}"] = {name: generalize(name, value) for name, value in fields.items()}
    return events


def compare_with_minio(scene: Scene) -> None:
    ours, theirs = collect(scene, "dulse", scene.s3), collect(scene, "minio", scene.minio)
    known: Counter[str] = Counter()
    for request in ours:
        for name in sorted(ours[request] | theirs[request]):
            found, expected = ours[request].get(name, ABSENT), theirs[request].get(name, ABSENT)
            if found != expected and (reason := known_difference(request, name)):
                known[reason] += 1
            else:
                scene.expect.equal(f"{request}: {name}", found, expected)
    for reason, count in known.items():
        print(f"known difference in {count} fields of {len(ours)} events: {reason}")
    scene.expect.equal("known differences that did not occur", set(KNOWN_DIFFERENCES.values()) - set(known), set())


def known_difference(request: str, name: str) -> str | None:
    for (requests, names), reason in KNOWN_DIFFERENCES.items():
        if fnmatchcase(request, requests) and fnmatchcase(name, names):
            return reason
    return None


def documented_fields(s3: Any, bucket: str, step: Step) -> dict[str, Any]:
    headers = step.response["ResponseMetadata"]["HTTPHeaders"]
    entry = {"key": quote_plus(KEY, safe="/"), "sequencer": WELL_FORMED}
    if not step.event.startswith("ObjectRemoved"):
        head = s3.head_object(Bucket=bucket, Key=KEY)
        entry["eTag"] = head["ETag"].strip('"')
        # The guide does not say which events have a size. Its only example is a creation.
        if step.event.startswith("ObjectCreated"):
            entry["size"] = head["ContentLength"]
    if version := step.response.get("VersionId"):
        entry["versionId"] = version
    identity = {"principalId": WELL_FORMED}
    record = {
        "eventVersion": "2.3" if step.event.startswith("ObjectTagging") else "2.1",
        "eventSource": "aws:s3",
        "awsRegion": "us-east-1",
        "eventTime": WELL_FORMED,
        "eventName": step.event,
        "userIdentity": identity,
        "requestParameters": {"sourceIPAddress": "127.0.0.1"},
        "responseElements": {
            "x-amz-request-id": headers["x-amz-request-id"],
            "x-amz-id-2": headers.get("x-amz-id-2", WELL_FORMED),
        },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": "everything",
            "bucket": {"name": bucket, "ownerIdentity": identity, "arn": f"arn:aws:s3:::{bucket}"},
            "object": entry,
        },
    }
    return flatten(record)


def compare_with_aws(scene: Scene) -> None:
    s3, equal = scene.s3, scene.expect.equal
    families = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*"]
    rules = [{"Id": "everything", "QueueArn": aws_arn(), "Events": families}]
    for bucket, is_versioned in (("aws-plain", False), ("aws-versioned", True)):
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=is_versioned)
        s3.put_bucket_notification_configuration(
            Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules}
        )
        equal("the saved rules", s3.get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"], rules)
        sequencers = []
        for step in object_requests(s3, bucket, is_versioned):
            fields, documented = fields_of(scene.next_message(step.label)), documented_fields(s3, bucket, step)
            sequencers.append(fields["s3.object.sequencer"])
            for name in sorted(fields | documented):
                found, expected = fields.get(name, ABSENT), documented.get(name, ABSENT)
                if name in fields and expected == WELL_FORMED:
                    found = generalize(name, found)
                equal(f"{bucket} {step.label}: {name}", found, expected)
        equal(f"the sequencers of {bucket}", sequencers, sorted(set(sequencers)))
