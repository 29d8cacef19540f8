"""Sequences of boto3 requests that each cause one event. The next request is sent when the next step is asked for."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, NamedTuple

import urllib3
from event_scene import AWKWARD_NAME

KEY, BODY = f"folder/{AWKWARD_NAME}", b"hello"


class Step(NamedTuple):
    label: str
    # AWS's name, where it has one.
    event: str
    response: Any


def object_requests(s3: Any, bucket: str, is_versioned: bool) -> Iterator[Step]:
    at = {"Bucket": bucket, "Key": KEY}
    attributes = {"ContentType": "text/plain", "Metadata": {"colour": "red"}, "CacheControl": "no-cache"}
    yield Step("empty PUT", "ObjectCreated:Put", s3.put_object(**at, Body=b""))
    yield Step("PUT", "ObjectCreated:Put", put := s3.put_object(**at, Body=BODY, **attributes))
    tags = {"TagSet": [{"Key": "team", "Value": "web"}]}
    yield Step("tagging", "ObjectTagging:Put", s3.put_object_tagging(**at, Tagging=tags))
    yield Step("untagging", "ObjectTagging:Delete", s3.delete_object_tagging(**at))
    yield Step(
        "copy", "ObjectCreated:Copy", s3.copy_object(**at, CopySource=at, MetadataDirective="REPLACE", **attributes)
    )

    upload = at | {"UploadId": s3.create_multipart_upload(**at, **attributes)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=BODY)["ETag"]}]
    completed = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    yield Step("multipart upload", "ObjectCreated:CompleteMultipartUpload", completed)

    removal = "ObjectRemoved:DeleteMarkerCreated" if is_versioned else "ObjectRemoved:Delete"
    yield Step("DELETE", removal, s3.delete_object(**at))
    yield Step("POST", "ObjectCreated:Post", post(s3, bucket))
    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": KEY}]})
    yield Step("batch deletion", removal, deleted | {"VersionId": deleted["Deleted"][0].get("DeleteMarkerVersionId")})
    if is_versioned:
        yield Step("version deletion", "ObjectRemoved:Delete", s3.delete_object(**at, VersionId=put["VersionId"]))


def lock_requests(s3: Any, bucket: str) -> Iterator[Step]:
    at = {"Bucket": bucket, "Key": KEY}
    yield Step("PUT to lock", "ObjectCreated:Put", s3.put_object(**at, Body=BODY, ContentType="text/plain"))
    yield Step("legal hold", "ObjectCreated:PutLegalHold", s3.put_object_legal_hold(**at, LegalHold={"Status": "ON"}))
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime(2100, 1, 1, tzinfo=UTC)}
    yield Step("retention", "ObjectCreated:PutRetention", s3.put_object_retention(**at, Retention=retention))


def post(s3: Any, bucket: str) -> Any:
    """Uploads with a form. The response has the shape of boto3's."""
    fields = {"Content-Type": "text/plain"}
    form = s3.generate_presigned_post(bucket, KEY, fields, [fields])
    headers = urllib3.request("POST", form["url"], fields=form["fields"] | {"file": ("file", BODY)}).headers
    return {"VersionId": headers.get("x-amz-version-id"), "ResponseMetadata": {"HTTPHeaders": headers}}
