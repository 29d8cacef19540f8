"""PyArrow's file system, which is built on the AWS SDK for C++, writes and queries a partitioned Parquet data set."""

from typing import Any

import pyarrow
import pyarrow.dataset
import pyarrow.fs
from job import AWKWARD_NAME, MIB, REGION, Job

from aws_clients import Credentials

ROWS = 30_000


def run(job: Job) -> None:
    fs, other, root = connect(job.endpoints[0], job.key), connect(job.endpoints[1], job.key), job.bucket
    cities = ["Köln", "New York", "a/b"]
    table = pyarrow.table({"id": list(range(ROWS)), "city": [cities[number % 3] for number in range(ROWS)]})
    layout = {"format": "parquet", "partitioning": ["city"], "partitioning_flavor": "hive", "filesystem": fs}
    pyarrow.dataset.write_dataset(table, f"{root}/table", **layout)
    pyarrow.dataset.write_dataset(table, f"{root}/table", existing_data_behavior="delete_matching", **layout)
    dataset = pyarrow.dataset.dataset(f"{root}/table", partitioning="hive", filesystem=other)
    job.expect.equal("the data set is read back", dataset.to_table().sort_by("id").equals(table), True)
    job.expect.equal("a filtered count", dataset.count_rows(pyarrow.dataset.field("city") == "Köln"), ROWS // 3)

    large = job.content(11 * MIB)
    with fs.open_output_stream(f"{root}/files/large") as stream:
        stream.write(large)
    job.expect_stored("files/large", large)
    job.expect_multipart("files/large")
    with other.open_input_file(f"{root}/files/large") as file:
        job.expect.same_bytes("a range", file.read_at(100, 10 * MIB - 50), large[10 * MIB - 50 : 10 * MIB + 50])
    fs.open_output_stream(f"{root}/files/empty").close()
    fs.move(f"{root}/files/empty", f"{root}/files/{AWKWARD_NAME}")
    with other.open_input_stream(f"{root}/files/{AWKWARD_NAME}") as stream:
        job.expect.equal("an empty file after a move", stream.read(), b"")
    fs.create_dir(f"{root}/files/directory")
    entries = {info.base_name: info.type.name for info in other.get_file_info(pyarrow.fs.FileSelector(f"{root}/files"))}
    job.expect.equal(
        "a directory's entries", entries, {"directory": "Directory", "large": "File", AWKWARD_NAME: "File"}
    )

    job.expect.equal("a missing file's type", fs.get_file_info(f"{root}/missing").type.name, "NotFound")
    job.expect.equal("a missing bucket's type", fs.get_file_info("missing-bucket").type.name, "NotFound")
    with job.expect.raises("reading a missing file", FileNotFoundError):
        fs.open_input_file(f"{root}/missing")
    with job.expect.raises("a wrong secret", OSError, "SIGNATURE_DOES_NOT_MATCH"):
        connect(job.endpoints[0], job.wrong_key).get_file_info(pyarrow.fs.FileSelector(root))
    with job.expect.raises("deleting with a read-only key", OSError, "ACCESS_DENIED"):
        connect(job.endpoints[0], job.read_only_key).delete_file(f"{root}/files/large")

    fs.delete_dir_contents(root)
    job.expect.equal("objects after emptying the bucket", job.keys(), [])
    job.expect_no_open_uploads()


def connect(endpoint: str, key: Credentials) -> Any:
    return pyarrow.fs.S3FileSystem(
        endpoint_override=endpoint, region=REGION, access_key=key.access_key, secret_key=key.secret_key
    )
