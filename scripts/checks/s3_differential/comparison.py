"""Names each difference between dulse's response and MinIO's, in the words that differences.toml matches."""

import itertools
import re
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import unquote_plus
from xml.etree.ElementTree import Element

from exchange import Response

# How the body is framed, which is up to HTTP.
FRAMING_HEADERS = {"connection", "transfer-encoding"}
# Only their presence is compared.
OPAQUE_HEADERS = {"date", "last-modified", "server", "x-amz-id-2", "x-amz-request-id"}
OPAQUE_ELEMENTS = {
    "ContinuationToken",
    "DisplayName",
    "HostId",
    "Location",
    "Message",
    "NextContinuationToken",
    "RequestId",
}
OPAQUE_PATHS = ("/Owner/ID", "/Initiator/ID", "/Grantee/ID")
TIME_ELEMENTS = {"CreationDate", "Initiated", "LastModified"}


@dataclass(frozen=True)
class Difference:
    name: str
    detail: str = ""


def differences(ours: Response, theirs: Response) -> Iterator[Difference]:
    outcomes = _outcome(ours), _outcome(theirs)
    if outcomes[0] != outcomes[1]:
        yield Difference(f"{outcomes[0]}, but MinIO {outcomes[1]}", _both(ours.body[:400], theirs.body[:400]))
        return
    yield from _in_headers(ours, theirs)
    if ours.xml is not None and theirs.xml is not None:
        if ours.xml.tag != theirs.xml.tag:
            yield Difference(f"root {_name(ours.xml)}", _both(ours.xml.tag, theirs.xml.tag))
        root = f"Error({ours.code})" if ours.code else _name(ours.xml)
        yield from _in_element(root, ours.xml, theirs.xml)
    elif ours.body != theirs.body:
        yield Difference("body", _both(ours.body[:200], theirs.body[:200]))


def _outcome(response: Response) -> str:
    is_empty = response.headers.get("content-length") == "0" and "last-modified" in response.headers
    detail = "empty object" if is_empty and response.status < 300 else response.code
    return f"{response.status} {detail}".strip()


def _both(ours: object, theirs: object) -> str:
    return f"dulse {ours!r}, MinIO {theirs!r}"


def _in_headers(ours: Response, theirs: Response) -> Iterator[Difference]:
    is_content = ours.status < 300 and ours.xml is None and (ours.body or "etag" in ours.headers)
    ignored = FRAMING_HEADERS | (set() if is_content else {"content-length"})
    for name in sorted({*ours.headers, *theirs.headers} - ignored):
        values = ours.headers.get(name), theirs.headers.get(name)
        if None in values:
            sender = "MinIO" if values[0] is None else "dulse"
            yield Difference(f"header {name} of {ours.status} only from {sender}", _both(*values))
        elif values[0] != values[1] and name not in OPAQUE_HEADERS:
            yield Difference(f"value of header {name} of {ours.status}", _both(*values))


def _name(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def _text(path: str, element: Element) -> str:
    name, text = _name(element), (element.text or "").strip("\n")
    if name in OPAQUE_ELEMENTS or path.endswith(OPAQUE_PATHS):
        return ""
    return re.sub(r"\d", "0", text) if name in TIME_ELEMENTS else text


def _kind_of_difference(ours: str, theirs: str) -> str:
    if unquote_plus(ours) == unquote_plus(theirs):
        return "URL encoding of"
    without_hint = re.sub(r"\[minio_cache:.*\]$", "", theirs)
    is_hinted = ours == without_hint or unquote_plus(theirs).startswith(unquote_plus(ours) + "[minio_cache:")
    return "cache hint in" if is_hinted else "text of"


def _in_element(path: str, ours: Element, theirs: Element) -> Iterator[Difference]:
    texts = _text(path, ours), _text(path, theirs)
    if texts[0] != texts[1]:
        yield Difference(f"{_kind_of_difference(*texts)} {path}", _both(*texts))
    if ours.attrib != theirs.attrib:
        yield Difference(f"attributes of {path}", _both(ours.attrib, theirs.attrib))
    names = [_name(child) for child in ours], [_name(child) for child in theirs]
    shared = []
    for name in dict.fromkeys(names[0] + names[1]):
        children = [[child for child in parent if _name(child) == name] for parent in (ours, theirs)]
        if len(children[0]) == len(children[1]):
            shared.append(name)
            for pair in zip(*children, strict=True):
                yield from _in_element(f"{path}/{name}", *pair)
        elif all(children):
            yield Difference(f"number of {path}/{name}", _both(*map(len, children)))
        else:
            first = (children[0] or children[1])[0]
            kind = "element" if first.text or len(first) else "empty element"
            yield Difference(f"{kind} {path}/{name} only from {'dulse' if children[0] else 'MinIO'}", _both(*names))
    for two in itertools.combinations(shared, 2):
        orders = [[name for name in sequence if name in two] for sequence in names]
        if orders[0] != orders[1]:
            yield Difference(f"order in {path} of {' and '.join(sorted(two))}", _both(*names))
