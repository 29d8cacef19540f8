"""The jobs of upload links and download links."""

import json
import os
import secrets
from functools import partial
from urllib.parse import urljoin, urlsplit

from job_costs import Cost, compare, cost_of
from measurement import Load, measure
from results import KIB, MIB
from store import Store, running
from systems import DulseStore, SeaweedFs

from process import ScriptError
from programs import find_program
from servers import get_json, request

TUS = {"Tus-Resumable": "1.0.0"}
OCTETS = {"Content-Type": "application/octet-stream"}


class KeyedDulse(DulseStore):
    def server_flags(self) -> list[str]:
        flags = [*self.FLAGS, "--public-collections=public"]
        for name in ("jwt-signing-key-file", "jwt-read-signing-key-file"):
            path = self.directory / name
            path.touch(0o600)
            path.write_text(secrets.token_hex(20))
            flags.append(f"--{name}={path}")
        return flags


def send(method: str, url: str, body: bytes, headers: dict[str, str]) -> tuple[str, bytes]:
    """The response's location and body."""
    parts = urlsplit(url)
    status, received, text = request(parts.netloc, method, f"{parts.path}?{parts.query}", body, headers, 120)
    if status >= 300:
        raise ScriptError(f"{method} {parts.path}: {status} {text[:200]!r}")
    return urljoin(url, received.get("Location", "")), text


def upload_by_tus(endpoint: str, data: bytes) -> None:
    url = send("POST", endpoint, b"", TUS | {"Upload-Length": str(len(data))})[0]
    send("PATCH", url, data, TUS | {"Upload-Offset": "0", "Content-Type": "application/offset+octet-stream"})


def submit(store: Store, data: bytes, collection: str = "") -> str:
    stored = send("POST", f"http://{store.master}/submit?collection={collection}", data, OCTETS)[1]
    return str(json.loads(stored)["fid"])


def links() -> None:
    peer = SeaweedFs("seaweedfs", find_program("seaweedfs"), 1, True)
    with running(KeyedDulse("dulse", find_program("dulse"), 1, False)) as store, running(peer):

        def ours(data: bytes) -> Cost:
            link = get_json(store.master, "/dir/assign?maxSize=1GB")["uploadUrl"]
            return cost_of(store, partial(upload_by_tus, link, data))

        def theirs(data: bytes) -> Cost:
            return cost_of(peer, partial(upload_by_tus, f"http://{peer.filer}/.tus/{secrets.token_hex(8)}", data))

        def submitted(data: bytes) -> Cost:
            return cost_of(store, partial(submit, store, data))

        def fetches(target: str) -> Cost:
            measured = measure(store, Load(store.volume, "GET", [target], 16 * KIB, 16, 2))
            return Cost(0, 1000 * measured.cpu_seconds / measured.requests, 0, 0)

        for size_mib in (20, 400):
            data, name = os.urandom(size_mib * MIB), f"An upload of {size_mib} MiB by tus"
            compare(name, partial(ours, data), "/submit", partial(submitted, data), "elapsed, ms")
            compare(name, partial(ours, data), "SeaweedFS", partial(theirs, data), "server CPU, ms")
        public, private = (submit(store, os.urandom(16 * KIB), collection) for collection in ("public", "private"))
        link = get_json(store.master, f"/dir/lookup?fileId={private}&expires=1h")["downloadUrl"].rpartition("/")[2]
        name = "1,000 fetches of 16 KiB by a download link"
        compare(name, partial(fetches, link), "Public", partial(fetches, public), "server CPU, ms")
