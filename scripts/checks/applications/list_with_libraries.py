"""Lists with each Python library. A process imports only the one that it uses."""

import importlib.resources
import os
from collections.abc import Iterator
from functools import cache
from typing import Any
from urllib.parse import quote

from stored_keys import Entry, Query

from s3_client import REGION
from s3_endpoints import ACCESS_KEY, SECRET_KEY

OPERATIONS = {
    "v1": "list_objects",
    "v2": "list_objects_v2",
    "versions": "list_object_versions",
    "uploads": "list_multipart_uploads",
}


def entries_of(page: dict[str, Any]) -> Iterator[Entry]:
    """Reads a response in botocore's form."""
    for group in ("Contents", "Versions", "DeleteMarkers", "Uploads", "CommonPrefixes"):
        for each in page.get(group) or []:
            yield Entry(each.get("Key") or each["Prefix"], each.get("VersionId") or each.get("UploadId", ""))


def _path_entry(bucket: str, path: str, is_directory: bool, version: str = "") -> Entry:
    return Entry(path.removeprefix(f"{bucket}/").rstrip("/") + ("/" if is_directory else ""), version)


def use_boto3(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    import boto3

    paginator = boto3.client("s3", endpoint_url=endpoint).get_paginator(OPERATIONS[query.listing])
    delimiter = {"Delimiter": query.delimiter} if query.delimiter else {}
    for page in paginator.paginate(Bucket=bucket, Prefix=query.prefix, **delimiter):
        yield from entries_of(page)


def use_minio_py(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from minio import Minio

    client = Minio(endpoint.removeprefix("http://"), ACCESS_KEY, SECRET_KEY, secure=False)
    listing = {"use_api_v1": query.listing == "v1", "include_version": query.listing == "versions"}
    for each in client.list_objects(bucket, query.prefix, recursive=not query.delimiter, **listing):
        yield Entry(each.object_name, each.version_id or "")


@cache
def _connect_duckdb(endpoint: str) -> Any:
    import duckdb  # type: ignore[import-not-found]

    package = importlib.resources.files("duckdb_extension_httpfs")
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.load_extension(f"{package}/extensions/v{duckdb.__version__}/httpfs.duckdb_extension")
    return connection.execute(
        f"CREATE SECRET (TYPE s3, KEY_ID '{ACCESS_KEY}', SECRET '{SECRET_KEY}',"
        f" ENDPOINT '{endpoint.removeprefix('http://')}', URL_STYLE 'path', USE_SSL false)"
    )


def use_duckdb(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    root = f"s3://{bucket}/"
    for (url,) in _connect_duckdb(endpoint).execute("FROM glob(?)", [f"{root}{query.prefix}**"]).fetchall():
        yield Entry(url.removeprefix(root))


def use_pyarrow(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from pyarrow.fs import FileSelector, S3FileSystem

    fs = S3FileSystem(endpoint_override=endpoint, region=REGION, access_key=ACCESS_KEY, secret_key=SECRET_KEY)
    for info in fs.get_file_info(FileSelector(f"{bucket}/{query.prefix}", recursive=not query.delimiter)):
        if info.is_file or query.delimiter:
            yield _path_entry(bucket, info.path, not info.is_file)


def use_s3fs(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from s3fs import S3FileSystem

    fs = S3FileSystem(endpoint_url=endpoint, version_aware=query.listing != "v2", use_listings_cache=False)
    path = f"{bucket}/{query.prefix}"
    for info in fs.ls(path, detail=True) if query.delimiter else fs.find(path, detail=True).values():
        yield _path_entry(bucket, info["name"], info["type"] == "directory", info.get("VersionId", ""))


def use_obstore(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from obstore.store import S3Store

    store = S3Store(bucket, endpoint=endpoint, client_options={"allow_http": True})
    if query.delimiter:
        found = store.list_with_delimiter(query.prefix)
        yield from (Entry(each["path"]) for each in found["objects"])
        yield from (Entry(f"{directory}/") for directory in found["common_prefixes"])
    else:
        yield from (Entry(each["path"]) for each in store.list(query.prefix).collect())


def use_mountpoint(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from s3torchconnectorclient._mountpoint_s3_client import MountpointS3Client

    client = MountpointS3Client(REGION, endpoint=endpoint, force_path_style=True)
    for page in client.list_objects(bucket, query.prefix, query.delimiter):
        yield from (Entry(each.key) for each in page.object_info)
        yield from map(Entry, page.common_prefixes)


def use_cloudpathlib(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from cloudpathlib import S3Client

    root = S3Client(endpoint_url=endpoint).CloudPath(f"s3://{bucket}/{query.prefix}")
    if query.delimiter:
        # `iterdir` calls this and drops the type, which would then take a request for each path.
        for path, is_directory in root.client._list_dir(root):
            yield _path_entry(bucket, path.key, is_directory)
    else:
        for directory, _, files in root.walk():
            yield from (Entry((directory / name).key) for name in files)


def use_smart_open(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from smart_open.s3 import iter_bucket

    os.environ["AWS_ENDPOINT_URL"] = endpoint
    keys: list[str] = []
    # The filter sees every key and accepts none, so nothing is downloaded.
    list(iter_bucket(bucket, query.prefix, accept_key=keys.append))
    return map(Entry, keys)


def use_django(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    from django.conf import settings
    from storages.backends.s3 import S3Storage

    if not settings.configured:
        settings.configure()
    directories, files = S3Storage(bucket_name=bucket, endpoint_url=endpoint).listdir(query.prefix)
    yield from (Entry(f"{query.prefix}{name}/") for name in directories)
    yield from (Entry(query.prefix + name) for name in files)


def use_duplicity(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    """Its commands show only backups, so this calls the backend that they list with."""
    from duplicity import backend, config, log  # type: ignore[import-not-found]

    log.setup()
    # It would print warnings among the entries.
    log.setverbosity(log.ERROR)
    importlib.import_module("duplicity.backends.s3_boto3_backend")
    config.s3_endpoint_url, config.num_retries = endpoint, 1
    for name in backend.get_backend(f"boto3+s3://{bucket}/{quote(query.prefix)}").list():
        yield Entry(query.prefix + name.decode())
