"""Pages through ListObjectVersions."""

from collections.abc import Iterator
from html import unescape
from urllib.parse import quote

from s3_bulk import read
from s3_client import S3
from s3_sample import elements


def version_pages(s3: S3, bucket: str) -> Iterator[str]:
    """The XML of each page."""
    markers = ""
    while True:
        page = read(s3, f"{bucket}?versions{markers}")
        yield page
        if "<IsTruncated>true" not in page:
            return
        key, version = (quote(unescape(elements(page, name)[0])) for name in ("NextKeyMarker", "NextVersionIdMarker"))
        markers = f"&key-marker={key}&version-id-marker={version}"
