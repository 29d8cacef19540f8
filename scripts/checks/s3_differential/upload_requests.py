"""Requests of multipart uploads."""

from collections.abc import Iterator
from urllib.parse import quote

from exchange import Request
from scene import OTHER_ETAG, Scene, etag

MIN_PART_BYTES = 5 << 20
KEY = "parts"


def _completion(parts: list[tuple[int, str]]) -> bytes:
    listed = "".join(f"<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>" for number, tag in parts)
    return f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()


def multipart(scene: Scene) -> Iterator[Request]:
    path, upload = scene.path(KEY), {"uploadId": scene.symbol("upload")}
    is_large = scene.random.random() < 0.15
    bodies = [b"x" * (MIN_PART_BYTES if is_large else 10), b"y" * 10]
    first, second = enumerate(map(etag, bodies), 1)
    headers = {"content-type": "text/plain"}
    yield Request("CreateMultipartUpload", "POST", path, {"uploads": ""}, headers, creates=upload["uploadId"])
    yield Request("ListParts empty", "GET", path, upload)
    for number, body in enumerate(bodies, 1):
        yield Request("UploadPart", "PUT", path, upload | {"partNumber": str(number)}, {}, body)
    source = {"x-amz-copy-source": quote(scene.path(scene.key()))}
    complete = "CompleteMultipartUpload"
    optional = [
        Request("UploadPartCopy", "PUT", path, upload | {"partNumber": "3"}, source),
        Request("UploadPart 10001", "PUT", path, upload | {"partNumber": "10001"}, {}, b"x"),
        Request("ListParts", "GET", path, upload),
        Request("ListParts first page", "GET", path, upload | {"max-parts": "1"}),
        Request("ListParts next page", "GET", path, upload | {"part-number-marker": "1"}),
        Request("ListMultipartUploads", "GET", scene.bucket, {"uploads": "", "prefix": KEY}),
        Request(f"{complete} unordered", "POST", path, upload, {}, _completion([second, first])),
        Request(f"{complete} wrong ETag", "POST", path, upload, {}, _completion([(1, OTHER_ETAG)])),
        Request(f"{complete} absent part", "POST", path, upload, {}, _completion([(9, OTHER_ETAG)])),
        Request(f"{complete} no parts", "POST", path, upload, {}, _completion([])),
    ]
    if not is_large:
        optional.append(Request(f"{complete} small part", "POST", path, upload, {}, _completion([first, second])))
    yield from scene.random.sample(optional, 4)
    if scene.random.random() < 0.3:
        yield Request("AbortMultipartUpload", "DELETE", path, upload)
    else:
        body = _completion([first, second] if is_large else [first])
        yield Request(complete, "POST", path, upload, {}, body, creates=scene.new_version(KEY))
        yield Request("HeadObject multipart", "HEAD", path)
        yield Request("GetObject multipart part", "GET", path, {"partNumber": "2" if is_large else "1"})
        yield Request("GetObject absent part", "GET", path, {"partNumber": "3"})
        wanted = {"x-amz-object-attributes": "ObjectParts,ObjectSize"}
        yield Request("GetObjectAttributes parts", "GET", path, {"attributes": ""}, wanted)
    yield Request("ListParts ended", "GET", path, upload)
    yield Request("UploadPart ended", "PUT", path, upload | {"partNumber": "1"}, {}, b"x")
    yield Request("ListMultipartUploads empty", "GET", scene.bucket, {"uploads": "", "prefix": KEY})
