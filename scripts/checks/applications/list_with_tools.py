"""Lists with each command-line tool, and reads its output."""

import contextlib
import io
import json
import os
import re
from collections.abc import Iterator

from list_with_libraries import OPERATIONS, entries_of
from stored_keys import Entry, Query

from launcher import run
from process import ScriptError
from s3_endpoints import ACCESS_KEY, SECRET_KEY


def _recursion(query: Query) -> list[str]:
    return [] if query.delimiter else ["--recursive"]


def _aws(endpoint: str, *arguments: str) -> str:
    """Runs in this process, because starting the CLI costs more than a listing."""
    from awscli.clidriver import create_clidriver  # type: ignore[import-not-found]

    with contextlib.redirect_stdout(io.StringIO()) as output:
        if status := create_clidriver().main([f"--endpoint-url={endpoint}", *arguments]):
            raise ScriptError(f"aws exited with {status}")
    return output.getvalue()


def use_awscli(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    if query.listing == "ls":
        for line in _aws(endpoint, "s3", "ls", *_recursion(query), f"s3://{bucket}/{query.prefix}").splitlines():
            name = re.sub(r"^( +PRE|\S+ \S+ +\d+) ", "", line)
            yield Entry(query.prefix + name if query.delimiter else name)
    else:
        flags = [f"--bucket={bucket}", f"--prefix={query.prefix}"]
        flags += [f"--delimiter={query.delimiter}"] if query.delimiter else []
        yield from entries_of(json.loads(_aws(endpoint, "s3api", OPERATIONS[query.listing].replace("_", "-"), *flags)))


def use_mc(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    os.environ["MC_HOST_store"] = endpoint.replace("//", f"//{ACCESS_KEY}:{SECRET_KEY}@")  # noqa: SIM112
    flags = {"v2": [], "versions": ["--versions"], "upload-keys": ["--incomplete"]}[query.listing]
    output = run("mc", "ls", "--json", *flags, *_recursion(query), f"store/{bucket}/{query.prefix}")
    for each in map(json.loads, output.splitlines()):
        yield Entry(query.prefix + each["key"], each.get("versionId", ""))


def use_rclone(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    remote = f":s3,provider=Other,env_auth,endpoint='{endpoint}':{bucket}/{query.prefix}"
    if query.listing == "uploads":
        uploads = json.loads(run("rclone", "backend", "list-multipart-uploads", remote))[bucket]
        yield from entries_of({"Uploads": uploads})
        return
    flags = {
        "v1": ["--s3-list-version=1"],
        "v2": ["--s3-list-version=2"],
        "version-keys": ["--s3-versions"],
    }[query.listing]
    flags += [] if query.delimiter else ["--recursive", "--fast-list", "--files-only"]
    for name in run("rclone", "lsf", *flags, remote).splitlines():
        # It appends the time to the name of an older version.
        yield Entry(query.prefix + re.sub(r"-v\d{4}-\d\d-\d\d-\d{6}-\d{3}$", "", name))


def use_s5cmd(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    root = f"s3://{bucket}/"
    command = {"v1": ["--use-list-objects-v1", "ls"], "v2": ["ls"], "versions": ["ls", "--all-versions"]}[query.listing]
    pattern = root + query.prefix + ("" if query.delimiter else "*")
    # Its JSON has no version ids.
    for line in run("s5cmd", f"--endpoint-url={endpoint}", *command, pattern).splitlines():
        text = query.prefix + re.sub(r"^( *DIR|\S+ \S+ +\d+) +", "", line).rstrip()
        has_version = query.listing == "versions" and not text.endswith("/")
        yield Entry(*text.rsplit(maxsplit=1)) if has_version else Entry(text)


def use_s3cmd(endpoint: str, bucket: str, query: Query) -> Iterator[Entry]:
    root, address = f"s3://{bucket}/", endpoint.removeprefix("http://")
    s3cmd = ["s3cmd", "--no-ssl", f"--host={address}", f"--host-bucket={address}"]
    if query.listing == "uploads":
        # Two lines are headings. s3cmd sends its markers as KeyMarker and UploadIdMarker.
        lines = run(*s3cmd, "multipart", root).splitlines()[2:]
    else:
        lines = run(*s3cmd, "ls", *_recursion(query), root + query.prefix).splitlines()
    for line in lines:
        yield Entry(*line.partition(root)[2].split("\t"))
