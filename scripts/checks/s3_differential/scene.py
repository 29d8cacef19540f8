"""What the requests of one episode can refer to. It does not depend on any response."""

import hashlib
from dataclasses import dataclass, field
from random import Random

from exchange import ABSENT_VERSION

# None is a directory of another, which MinIO cannot store.
KEYS = ("a", "b b", "dir/c", "dir/sub/d", "é&<+", "z")
PAST, FUTURE = "Tue, 01 Jan 2019 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
OTHER_ETAG = f'"{"0" * 32}"'


def etag(body: bytes) -> str:
    return f'"{hashlib.md5(body).hexdigest()}"'


@dataclass
class Scene:
    random: Random
    bucket: str
    is_versioned: bool
    has_lock: bool
    versions: dict[str, list[str]] = field(default_factory=dict)
    last_bodies: dict[str, bytes] = field(default_factory=dict)
    symbols: int = 0

    def key(self) -> str:
        return self.random.choice(KEYS)

    def path(self, key: str) -> str:
        return f"{self.bucket}/{key}"

    def body(self) -> bytes:
        return b"x" * self.random.choice((0, 1, 10, 10, 100, 70_000)) + b"y" * self.random.randrange(2)

    def symbol(self, kind: str) -> str:
        self.symbols += 1
        return f"@{kind}-{self.bucket}-{self.symbols}@"

    def new_version(self, key: str) -> str:
        symbol = self.symbol("version")
        if self.is_versioned:
            self.versions.setdefault(key, []).append(symbol)
        return symbol

    def version(self, key: str) -> dict[str, str]:
        """Often none. A version may have been deleted since, or be a delete marker."""
        if not self.is_versioned or self.random.random() < 0.6:
            return {}
        return {"versionId": self.random.choice([*self.versions.get(key, []) * 3, ABSENT_VERSION])}

    def likely_etag(self, key: str) -> str:
        return self.random.choice((etag(self.last_bodies.get(key, b"")), OTHER_ETAG))

    def read_condition(self, key: str) -> tuple[str, str]:
        if self.random.random() < 0.5:
            return self.random.choice(("if-match", "if-none-match")), self.likely_etag(key)
        return self.random.choice(("if-modified-since", "if-unmodified-since")), self.random.choice((PAST, FUTURE))
