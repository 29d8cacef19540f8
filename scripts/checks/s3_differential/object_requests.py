"""Requests for objects, and listings."""

import base64
import zlib
from collections.abc import Iterator
from urllib.parse import quote
from xml.sax.saxutils import escape

from exchange import Request, content_md5
from scene import KEYS, Scene

TAGGING = b"<Tagging><TagSet><Tag><Key>colour</Key><Value>red</Value></Tag></TagSet></Tagging>"
RANGES = ("bytes=0-9", "bytes=0-0", "bytes=5-", "bytes=-3", "bytes=100000-", "bytes=2-1000000")
STORED_HEADERS = {
    "cache-control": "max-age=60",
    "content-disposition": "inline",
    "content-language": "en",
    "x-amz-meta-colour": "red",
    "x-amz-tagging": "size=large",
}


def crc32(body: bytes) -> str:
    return base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()


def put(scene: Scene) -> Iterator[Request]:
    key, body = scene.key(), scene.body()
    headers = dict(scene.random.sample(sorted(STORED_HEADERS.items()), scene.random.randrange(3)))
    headers |= {"content-type": "text/plain", "content-md5": content_md5(body)}
    if scene.random.random() < 0.2:
        headers["x-amz-checksum-crc32"] = crc32(body)
    scene.last_bodies[key] = body
    yield Request("PutObject", "PUT", scene.path(key), {}, headers, body, creates=scene.new_version(key))


def conditional_put(scene: Scene) -> Iterator[Request]:
    key, body = scene.key(), scene.body()
    name, value = scene.random.choice((("if-none-match", "*"), ("if-match", scene.likely_etag(key))))
    headers = {name: value, "content-type": "text/plain", "content-md5": content_md5(body)}
    # MinIO ignores If-Match if there is no object, which would end many episodes early.
    if name == "if-none-match" or key in scene.last_bodies:
        yield Request(f"PutObject {name}", "PUT", scene.path(key), {}, headers, body, creates=scene.new_version(key))


def read(scene: Scene) -> Iterator[Request]:
    key, method = scene.key(), scene.random.choice(("GET", "GET", "HEAD"))
    name, value = scene.read_condition(key)
    variants: list[tuple[str, dict[str, str], dict[str, str]]] = [
        ("", {}, {}),
        (" range", {}, {"range": scene.random.choice(RANGES)}),
        (f" {name}", {}, {name: value}),
        (" checksum", {}, {"x-amz-checksum-mode": "ENABLED"}),
        (" part 1", {"partNumber": "1"}, {}),
        (" overrides", {"response-content-type": "text/csv", "response-cache-control": "no-store"}, {}),
    ]
    variant, query, headers = scene.random.choice(variants)
    case = f"{method.title()}Object{variant}"
    yield Request(case, method, scene.path(key), query | scene.version(key), headers)


def attributes(scene: Scene) -> Iterator[Request]:
    key, headers = scene.key(), {"x-amz-object-attributes": "ETag,Checksum,StorageClass,ObjectSize"}
    yield Request("GetObjectAttributes", "GET", scene.path(key), {"attributes": ""} | scene.version(key), headers)


def copy(scene: Scene) -> Iterator[Request]:
    source, target = scene.random.sample(KEYS, 2)
    version = "".join(f"?versionId={symbol}" for symbol in scene.version(source).values())
    case, headers = "CopyObject", {"x-amz-copy-source": quote(scene.path(source)) + version}
    if scene.random.random() < 0.4:
        name, value = scene.read_condition(source)
        case, headers[f"x-amz-copy-source-{name}"] = f"{case} {name}", value
    if scene.random.random() < 0.3:
        headers |= {"x-amz-metadata-directive": "REPLACE", "content-type": "text/html", "x-amz-meta-copied": "yes"}
    yield Request(case, "PUT", scene.path(target), {}, headers, creates=scene.new_version(target))


def delete(scene: Scene) -> Iterator[Request]:
    key = scene.key()
    if version := scene.version(key):
        scene.last_bodies.pop(key, None)
        yield Request("DeleteObject version", "DELETE", scene.path(key), version)
    # MinIO adds no delete marker unless there is an object.
    elif scene.last_bodies.pop(key, None) is not None or not scene.is_versioned:
        yield Request("DeleteObject", "DELETE", scene.path(key), creates=scene.new_version(key))


def delete_several(scene: Scene) -> Iterator[Request]:
    objects, creates = "", ""
    for key in scene.random.sample(KEYS, 2):
        version = "".join(f"<VersionId>{symbol}</VersionId>" for symbol in scene.version(key).values())
        if scene.is_versioned and not version:
            # One response can name only one new delete marker.
            if creates or objects or key not in scene.last_bodies:
                continue
            creates = scene.new_version(key)
        scene.last_bodies.pop(key, None)
        objects += f"<Object><Key>{escape(key)}</Key>{version}</Object>"
    quiet = "<Quiet>true</Quiet>" if not creates and scene.random.random() < 0.3 else ""
    if objects:
        body = f"<Delete>{quiet}{objects}</Delete>".encode()
        yield Request("DeleteObjects", "POST", scene.bucket, {"delete": ""}, {}, body, creates=creates)


def tags(scene: Scene) -> Iterator[Request]:
    key, method = scene.key(), scene.random.choice(("GET", "GET", "PUT", "DELETE"))
    query, body = {"tagging": ""} | scene.version(key), TAGGING if method == "PUT" else b""
    yield Request(f"{method.title()}ObjectTagging", method, scene.path(key), query, {}, body)


def acl(scene: Scene) -> Iterator[Request]:
    yield Request("GetObjectAcl", "GET", scene.path(scene.key()), {"acl": ""})


def lock(scene: Scene) -> Iterator[Request]:
    key, body = "locked", scene.body()
    path, version = scene.path(key), scene.symbol("version")
    retention = b"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>"
    yield Request("PutObject", "PUT", path, {}, {"content-type": "text/plain"}, body, creates=version)
    for name, subresource, xml in (
        ("Retention", "retention", retention),
        ("LegalHold", "legal-hold", b"<LegalHold><Status>ON</Status></LegalHold>"),
    ):
        suffix = "" if scene.has_lock else " without object lock"
        yield Request(f"GetObject{name} unset{suffix}", "GET", path, {subresource: ""})
        yield Request(f"PutObject{name}{suffix}", "PUT", path, {subresource: ""}, {}, xml)
        yield Request(f"GetObject{name}{suffix}", "GET", path, {subresource: ""})
    if scene.has_lock:
        yield Request("HeadObject locked", "HEAD", path)
        yield Request("DeleteObject locked", "DELETE", path, {"versionId": version})
        xml = f"<Delete><Object><Key>{key}</Key><VersionId>{version}</VersionId></Object></Delete>".encode()
        yield Request("DeleteObjects locked", "POST", scene.bucket, {"delete": ""}, {}, xml)


def _listing_options(scene: Scene) -> dict[str, str]:
    choices = {"prefix": ("dir/", "d", "none"), "delimiter": ("/",), "max-keys": ("1", "3"), "encoding-type": ("url",)}
    return {name: scene.random.choice(values) for name, values in choices.items() if scene.random.random() < 0.35}


def list_v1(scene: Scene) -> Iterator[Request]:
    query = _listing_options(scene)
    if "prefix" not in query and scene.random.random() < 0.3:
        query["marker"] = "b"
    yield Request("ListObjects", "GET", scene.bucket, query)


def list_v2(scene: Scene) -> Iterator[Request]:
    query, token = {"list-type": "2"} | _listing_options(scene), scene.symbol("token")
    if scene.random.random() < 0.3:
        query["fetch-owner"] = "true"
    if "prefix" not in query and scene.random.random() < 0.3:
        query["start-after"] = "b"
    yield Request("ListObjectsV2", "GET", scene.bucket, query, creates=token)
    yield Request("ListObjectsV2 continued", "GET", scene.bucket, query | {"continuation-token": token})


def list_versions(scene: Scene) -> Iterator[Request]:
    case = "ListObjectVersions" if scene.is_versioned else "ListObjectVersions unversioned"
    yield Request(case, "GET", scene.bucket, {"versions": ""} | _listing_options(scene))
