"""A webhook that stores a JPEG thumbnail of each picture under uploads/ at the same path under thumbnails/.

Usage: python3 thumbnails.py [PORT]

It needs boto3 and Pillow, the endpoint and key that `dulse s3 env` exports, and the target's token in WEBHOOK_TOKEN.
"""

import hmac
import io
import json
import os
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote_plus

import boto3
from botocore.exceptions import BotoCoreError, ClientError
from PIL import Image, ImageOps

SOURCE, DESTINATION = "uploads/", "thumbnails/"
THUMBNAIL_PIXELS = (256, 256)
MAX_PICTURE_BYTES = 32 << 20
AUTHORIZATION = f"Bearer {os.environ['WEBHOOK_TOKEN']}".encode()

s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


def shrink(content: bytes) -> bytes:
    if len(content) > MAX_PICTURE_BYTES:
        raise ValueError("the file is too large")
    with Image.open(io.BytesIO(content), formats=["JPEG", "PNG", "GIF", "WEBP"]) as picture:
        picture.thumbnail(THUMBNAIL_PIXELS)
        thumbnail = io.BytesIO()
        ImageOps.exif_transpose(picture).convert("RGB").save(thumbnail, "JPEG")
    return thumbnail.getvalue()


def make_thumbnail(bucket: str, key: str) -> None:
    """Reads the current object, so a repeated or late event does no harm."""
    try:
        content = s3.get_object(Bucket=bucket, Key=key)["Body"].read(MAX_PICTURE_BYTES + 1)
    except s3.exceptions.NoSuchKey:
        return
    try:
        thumbnail = shrink(content)
    except Exception as error:
        # Pillow has many errors for a damaged file, and a retry cures none of them.
        print(f"skipped {key!r}: {error}", file=sys.stderr)
        return
    s3.put_object(Bucket=bucket, Key=DESTINATION + key.removeprefix(SOURCE), Body=thumbnail, ContentType="image/jpeg")


def is_permanent(error: Exception) -> bool:
    """The bucket is gone, or the object has a key that only its uploader knows."""
    return isinstance(error, ClientError) and error.response["Error"]["Code"] in ("NoSuchBucket", "InvalidRequest")


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(self.handle_event())
        self.end_headers()

    def handle_event(self) -> HTTPStatus:
        """dulse repeats an event until it gets a 2xx, so the work comes before the response."""
        if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), AUTHORIZATION):
            return HTTPStatus.UNAUTHORIZED
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            # A test event has no records.
            for record in message.get("Records", []):
                key = unquote_plus(record["s3"]["object"]["key"])
                if key.startswith(SOURCE):
                    make_thumbnail(record["s3"]["bucket"]["name"], key)
        except (BotoCoreError, ClientError) as error:
            self.log_error("%s", error)
            if not is_permanent(error):
                return HTTPStatus.SERVICE_UNAVAILABLE
        return HTTPStatus.NO_CONTENT


class Server(ThreadingHTTPServer):
    # dulse sends up to 32 events at once.
    request_queue_size = 64


if __name__ == "__main__":
    port = int(sys.argv[1]) if len(sys.argv) > 1 else 8000
    Server(("127.0.0.1", port), Webhook).serve_forever()
