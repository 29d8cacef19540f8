"""Runs the manual's example, docs/examples/thumbnails.py."""

import io
import secrets
import sys
from pathlib import Path

from event_scene import AWKWARD_NAME, Scene, aws_arn
from PIL import Image

from event_webhook import Receiver, subscribe
from launcher import wait_until
from servers import request

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/thumbnails.py"
BUCKET = "photos"


def picture(mode: str, file_format: str) -> bytes:
    content = io.BytesIO()
    Image.new(mode, (1024, 512), "red").save(content, file_format)
    return content.getvalue()


def run(scene: Scene) -> None:
    s3, cluster, equal = scene.s3, scene.cluster, scene.expect.equal
    token_file = scene.directory / "token"
    token_file.touch(0o600)
    token_file.write_text(f"{secrets.token_hex()}\n")
    example = Receiver("example", scene.directory)
    example.command = [sys.executable, str(EXAMPLE), str(example.port)]
    example.env = scene.environment() | {"WEBHOOK_TOKEN": token_file.read_text().strip()}
    address = f"127.0.0.1:{example.port}"
    cluster.admin("s3", "target", "add", "thumbnails", f"--webhook=http://{address}/", f"--token-file={token_file}")
    s3.create_bucket(Bucket=BUCKET)
    subscribe(cluster.servers[0].s3, BUCKET, aws_arn("thumbnails"))

    expected = {"thumbnails/early.jpg", f"thumbnails/{AWKWARD_NAME}.png"}
    for name in ("early.jpg", "deleted.jpg"):
        s3.put_object(Bucket=BUCKET, Key=f"uploads/{name}", Body=picture("RGB", "JPEG"))
    s3.delete_object(Bucket=BUCKET, Key="uploads/deleted.jpg")
    with example:
        cluster.admin("s3", "target", "test", "thumbnails")
        equal("a request without the token", request(address, "POST", "/")[0], 401)
        s3.put_object(Bucket=BUCKET, Key="uploads/notes.txt", Body=b"not a picture")
        s3.put_object(Bucket=BUCKET, Key=f"uploads/{AWKWARD_NAME}.png", Body=picture("RGBA", "PNG"))
        wait_until("the thumbnails exist", lambda: scene.keys(BUCKET) >= expected)
        cluster.admin.wait_until_drained()
    equal("the thumbnails", scene.keys(BUCKET, "thumbnails/"), expected)
    for key in expected:
        with Image.open(io.BytesIO(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read())) as thumbnail:
            equal(key, (thumbnail.format, thumbnail.size), ("JPEG", (256, 128)))
