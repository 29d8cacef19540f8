"""What a read may return, given the writes that were acknowledged and those whose outcome is unknown.

`file_ledger` applies this rule to files by fid, and `object_ledger` to S3 keys.
"""

import hashlib
from collections.abc import Set
from typing import NamedTuple

SHOWN_BYTES = 60


class Violation(Exception):
    """A response contradicts what was acknowledged. It is no ScriptError, so that nothing retries it."""


class Content(NamedTuple):
    size_bytes: int
    head: bytes
    digest: bytes

    def __str__(self) -> str:
        return f"{self.size_bytes} bytes {self.head!r}"


def content_of(body: bytes | None) -> Content | None:
    return None if body is None else Content(len(body), body[:SHOWN_BYTES], hashlib.sha256(body).digest())


class Entry:
    """One name, with one writer at a time and any number of readers. None stands for no file, and for a delete."""

    def __init__(self, name: str, body: bytes | None = None) -> None:
        self.name, self.acknowledged = name, content_of(body)
        # Writes without a definite response. Each may take effect once, at any later time.
        self.unknown: list[Content | None] = []

    def begin(self, body: bytes | None) -> None:
        """Call before a write is sent. Its outcome is unknown until `acknowledge` or `refuse`."""
        self.unknown.append(content_of(body))

    def acknowledge(self) -> None:
        self.acknowledged = self.unknown[-1]
        self.unknown.pop()

    def refuse(self) -> None:
        self.unknown.pop()

    def possible(self) -> set[Content | None]:
        # In this order, a write that is acknowledged meanwhile is not missed.
        return {*self.unknown.copy(), self.acknowledged}

    def allows(self, body: bytes | None) -> bool:
        return content_of(body) in self.possible()

    def check(self, body: bytes | None, source: str, earlier: Set[Content | None] = frozenset()) -> Content | None:
        """Raises unless a read may return this. `earlier` is what was possible when a concurrent read began."""
        found, possible = content_of(body), self.possible() | earlier
        if found in possible:
            return found
        verdict = "is lost" if found is None else "is back" if possible == {None} else "has changed"
        expected = " or ".join(sorted(str(content or "absent") for content in possible))
        raise Violation(f"{self.name} {verdict}: it must be {expected}, but is {found or 'absent'} ({source})")

    def observe(self, body: bytes | None, source: str) -> None:
        """Checks a read by the writer. A write that it reveals counts as acknowledged from then on."""
        if (found := self.check(body, source)) != self.acknowledged:
            self.acknowledged = found
            self.unknown.remove(found)

    def settle(self, content: Content | None) -> None:
        """It has this content, and no earlier write can take effect any more."""
        self.acknowledged = content
        self.unknown.clear()
