"""smart_open streams large, compressed and empty files, and seeks in them."""

import gzip
import io
from typing import Any

import smart_open
from job import AWKWARD_NAME, MIB, Job

from aws_clients import Credentials

PART_SIZE = 5 * MIB


def run(job: Job) -> None:
    def open_file(name: str, mode: str, server: int = 0, key: Credentials = job.key, **options: object) -> Any:
        parameters = {"client": job.client("s3", job.endpoints[server], key), **options}
        return smart_open.open(f"s3://{job.bucket}/{name}", mode, transport_params=parameters)

    large = job.content(2 * PART_SIZE + 1)
    with open_file("large", "wb", part_size=PART_SIZE) as file:
        for start in range(0, len(large), MIB):
            file.write(large[start : start + MIB])
    job.expect_stored("large", large)
    job.expect_multipart("large")
    with open_file("large", "rb", server=1) as file:
        file.seek(-5, io.SEEK_END)
        job.expect.equal("the end of a file", file.read(), large[-5:])
    with open_file("large", "rb", server=1, defer_seek=True) as file:
        file.seek(len(large) + 10)
        job.expect.equal("a read beyond the end", file.read(), b"")

    lines = [f"line {number} é\n" for number in range(10_000)]
    with open_file(f"{AWKWARD_NAME}.gz", "w") as file:
        file.writelines(lines)
    job.expect.same_bytes("compressed text", gzip.decompress(job.read(f"{AWKWARD_NAME}.gz")), "".join(lines).encode())
    with open_file(f"{AWKWARD_NAME}.gz", "r", server=1) as file:
        job.expect.equal("its lines are read back", list(file) == lines, True)

    open_file("empty", "wb").close()
    with open_file("empty", "rb", server=1) as file:
        job.expect.equal("an empty file", file.read(), b"")

    with job.expect.raises("reading a missing file", OSError, "NoSuchKey"):
        open_file("missing", "rb")
    with job.expect.raises("a wrong secret", OSError, "SignatureDoesNotMatch"):
        open_file("large", "rb", key=job.wrong_key)
    with job.expect.raises("writing with a read-only key", ValueError, "AccessDenied"):
        open_file("refused", "wb", key=job.read_only_key)
    with job.expect.raises("a failing writer", InterruptedError), open_file("large", "wb", part_size=PART_SIZE) as file:
        file.write(job.content(PART_SIZE + 1))
        raise InterruptedError
    job.expect_stored("large", large)
    job.expect_no_open_uploads()
