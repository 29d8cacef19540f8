"""What clients can do in a seed's bucket. The same requests go to MinIO and to dulse."""

import re
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote, unquote_plus
from xml.etree import ElementTree

from takeover_setup import FOLDERS, Key, Setup

from event_webhook import Delivery
from s3_client import S3
from servers import connection_to

ROOT, ANONYMOUS = "the root key", "anyone"
# In the keys whose events are compared.
ANNOUNCED = "announced"


class Probe(NamedTuple):
    caller: str
    method: str
    key: str
    query: str = ""


class Answer(NamedTuple):
    status: int
    # An object's bytes, or the listed keys that the set-up has written.
    content: object = None


class Event(NamedTuple):
    bucket: str
    key: str
    name: str


def probe(setup: Setup, root: S3) -> dict[Probe, Answer]:
    """No request depends on another caller's, so one refusal causes no second difference."""
    callers: dict[str, S3 | None] = {ROOT: root, ANONYMOUS: None}
    callers |= {key.access_key: _client(root, key) for key in setup.keys}
    answers = {}
    for number, (name, client) in enumerate(callers.items()):
        for request in _requests(name, number):
            answers[request] = _send(root.address, client, setup.bucket, request)
    return answers


def _client(root: S3, key: Key) -> S3:
    # http.client encodes headers as Latin-1.
    return S3(root.address, key.access_key.encode().decode("latin-1"), key.secret_key)


def _requests(caller: str, number: int) -> Iterable[Probe]:
    yield Probe(caller, "GET", "", "list-type=2")
    for folder in FOLDERS:
        for slash in ("", "/"):
            yield Probe(caller, "GET", f"{slash}{folder}/seed")
        yield Probe(caller, "GET", f"{folder}/seed", "tagging=")
        yield Probe(caller, "PUT", f"/{folder}/new-{number}")
        yield Probe(caller, "DELETE", f"/{folder}/absent")
        if caller == ROOT:
            for extension in ("jpg", "txt"):
                key = f"{folder}/{ANNOUNCED}.{extension}"
                yield from (Probe(caller, "PUT", f"/{key}"), Probe(caller, "GET", key, "x-id=GetObject"))
                yield from (Probe(caller, "DELETE", f"/{key}"), Probe(caller, "GET", key))


def _send(address: str, client: S3 | None, bucket: str, request: Probe) -> Answer:
    path = f"{bucket}/{request.key}" if request.key else bucket
    body = request.key.encode() if request.method == "PUT" else b""
    if client:
        status, _, content = client.call(request.method, path, body, query=request.query)
    else:
        connection = connection_to(address, 60, None)
        connection.request(request.method, f"/{quote(path)}?{request.query}", body)
        response = connection.getresponse()
        status, content = response.status, response.read()
        connection.close()
    if status != 200 or request.method != "GET" or request.query == "tagging=":
        return Answer(status)
    return Answer(status, content if request.key else re.findall(rb"<Key>([^<]*/seed)</Key>", content))


def lifecycle_actions(root: S3, bucket: str) -> set[tuple[str, str, str]]:
    """Each as its rule's id, its rule's status and prefix, and its XML."""
    status, _, body = root.call("GET", bucket, query="lifecycle")
    if status != 200:
        return set()
    actions = set()
    for rule in ElementTree.fromstring(re.sub(rb' xmlns="[^"]*"', b"", body)).findall("Rule"):
        scope = f"{rule.findtext('Status')} {rule.findtext('Filter/Prefix')}"
        for action in (it for it in rule if it.tag not in ("ID", "Status", "Filter")):
            actions.add((rule.findtext("ID", ""), scope, ElementTree.tostring(action, "unicode")))
    return actions


def events_of(deliveries: Iterable[Delivery]) -> set[Event]:
    records = (record for delivery in deliveries for record in delivery.message.get("Records", []))
    return {
        Event(it["s3"]["bucket"]["name"], unquote_plus(it["s3"]["object"]["key"]).lstrip("/"), it["eventName"])
        for it in records
    }
