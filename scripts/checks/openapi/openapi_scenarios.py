"""Requests whose responses random input does not reach. Schemathesis compares these with the description too."""

import base64
import hashlib
from pathlib import Path
from typing import Any

import schemathesis
from openapi_cluster import TEXT, TOKEN, Contents, request, token_file
from schemathesis.specs.openapi import checks

from dulse_process import Dulse
from launcher import wait_until
from process import ScriptError

CONFORMANCE = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]
BEARER = {"Authorization": f"Bearer {TOKEN}"}
RAW: dict[str, Any] = {"body": TEXT, "media_type": "application/octet-stream"}


class Api:
    def __init__(self, description: Any, address: str) -> None:
        self.schema, self.address, self.requests = schemathesis.openapi.from_dict(description), address, 0

    def expect(self, status: int, operation_id: str, fid: str = "", **parts: Any) -> Any:
        if fid:
            parts["path_parameters"] = {"fid": fid}
        case = self.schema.find_operation_by_id(operation_id).Case(**parts)
        response = case.call(base_url=f"http://{self.address}", allow_redirects=False)
        if response.status_code != status:
            raise ScriptError(f"{operation_id} {parts} returned {response.status_code}, not {status}: {response.text}")
        case.validate_response(response, checks=CONFORMANCE)
        self.requests += 1
        return response


def files(volume: Api, contents: Contents) -> None:
    text, fid = contents.text, contents.assign("uploads")
    etag = volume.expect(200, "downloadFile", text).headers["etag"][0]
    volume.expect(200, "downloadFile", contents.manifest)
    volume.expect(200, "downloadFile", contents.image, query={"width": 8, "height": 4, "mode": "fill"})
    volume.expect(413, "downloadFile", contents.image, query={"width": 20_000, "height": 1})
    volume.expect(206, "downloadFile", text, headers={"Range": "bytes=0-1,5-6"})
    volume.expect(416, "downloadFile", text, headers={"Range": "bytes=9999-"})
    for operation in ("downloadFile", "headFile"):
        volume.expect(304, operation, text, headers={"If-None-Match": etag})
        volume.expect(412, operation, text, headers={"If-Match": '"other"'})
    md5 = {"Content-MD5": base64.b64encode(hashlib.md5(TEXT).digest()).decode()}
    for status in (201, 204):
        volume.expect(status, "putFile", fid, headers=md5, query={"ts": 1}, **RAW)
    other_cookie = fid[:-1] + ("1" if fid.endswith("0") else "0")
    volume.expect(403, "putFile", other_cookie, **RAW)
    for status, target in ((400, other_cookie), (202, fid), (404, fid)):
        volume.expect(status, "deleteFile", target)

    query = {"volume": contents.volume_id}
    volume.expect(401, "readChanges")
    cursor = volume.expect(200, "readChanges", query=query, headers=BEARER).json()["cursor"]
    version, cluster, rest = cursor.split(".", 2)
    of_other_cluster = f"{version}.{cluster[:-1]}{'1' if cluster.endswith('0') else '0'}.{rest}"
    volume.expect(410, "readChanges", query=query | {"cursor": of_other_cluster}, headers=BEARER)


def degraded(master: Api, volume: Api, servers: list[Dulse], contents: Contents) -> None:
    """A coded volume, a file that is no volume, and a dead server fill fields that are otherwise empty."""
    master.expect(401, "vacuumVolumes")
    master.expect(503, "growVolumes", query={"count": 1, "replication": "004", "dataCenter": "west"}, headers=BEARER)
    coded, lost = contents.encode_a_volume(), contents.writable[0]
    first, last = servers[0], servers[-1]
    last.kill9()
    (last.directory / "900000.dat").write_text("this is not a volume file")
    last.start()
    west = next(server for server in servers if "--data-center=west" in server.flags)
    west.kill9()

    def is_gone() -> bool:
        reported = request(first.master, "GET", "/cluster/health")["servers"]
        return any(server["url"] == west.volume and server["state"] == "gone" for server in reported)

    wait_until("the master reports the killed server", is_gone)
    for operation in ("getHealth", "getErasureCoding", "listCollections", "getTopology"):
        master.expect(200, operation)
    master.expect(200, "listEvents", query={"kinds": "all"})
    for volume_id in (coded, lost.split(",")[0]):
        master.expect(200, "getVolume", path_parameters={"id": volume_id})
    master.expect(503, "lookUpVolume", query={"fileId": lost})
    volume.expect(503, "downloadFile", lost)
    volume.address = last.volume
    if not volume.expect(200, "getStatus").json()["Unserved"]:
        raise ScriptError("/status does not list the invalid volume file")


def guarded(master: Api, volume: Api, directory: Path) -> None:
    """Servers with tokens, and with --s3-only."""
    key, other_key = token_file(directory), directory / "other-key"
    other_key.touch(0o600)
    other_key.write_text(f"not {TOKEN}")
    with Dulse(directory / "jwt", f"--jwt-signing-key-file={key}", f"--jwt-read-signing-key-file={other_key}") as jwt:
        master.address, volume.address = jwt.master, jwt.volume
        assigned = master.expect(200, "assignFid").json()
        fid = assigned["fid"]
        volume.expect(401, "putFile", fid, **RAW)
        volume.expect(201, "putFile", fid, headers={"Authorization": f"Bearer {assigned['auth']}"}, **RAW)
        token = master.expect(200, "lookUpVolume", query={"fileId": fid, "verbose": True, "read": True}).json()["auth"]
        volume.expect(200, "downloadFile", fid, query={"jwt": token})
        volume.expect(200, "downloadFile", fid, cookies={"AT": token})
        for operation in ("downloadFile", "headFile", "deleteFile"):
            volume.expect(401, operation, fid)
        master.expect(403, "vacuumVolumes")
    with Dulse(directory / "s3-only", "--s3-only") as closed:
        master.address, volume.address = closed.master, closed.volume
        for operation in ("assignFid", "growVolumes", "deleteCollection"):
            master.expect(403, operation)
        master.expect(403, "submitFile", **RAW)
        master.expect(403, "redirectDownload", fid)
        volume.expect(403, "downloadFile", fid)
        volume.expect(403, "readChanges")
