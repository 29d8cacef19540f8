"""Records what a check expected and what happened."""

import contextlib
import hashlib
from collections.abc import Callable, Iterator

from botocore.exceptions import ClientError

OK = "OK"


def outcome(call: Callable[..., object], **parameters: object) -> str:
    """OK, or the error code of a boto3 call."""
    try:
        call(**parameters)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return OK


class Expectations:
    def __init__(self) -> None:
        self.met = self.violated = 0

    def equal(self, what: str, found: object, expected: object) -> None:
        if found == expected:
            self.met += 1
        else:
            self.fail(f"{what}: expected {expected!r}, found {found!r}")

    def succeeds(self, what: str, call: Callable[..., object], **parameters: object) -> None:
        self.equal(what, outcome(call, **parameters), OK)

    def denied(self, what: str, call: Callable[..., object], **parameters: object) -> None:
        self.equal(what, outcome(call, **parameters), "AccessDenied")

    def contains(self, what: str, text: str, part: str) -> None:
        if part in text:
            self.met += 1
        else:
            self.fail(f"{what}: expected {part!r} in {text[-2000:]!r}")

    def same_bytes(self, what: str, found: bytes, expected: bytes) -> None:
        self.equal(what, _summary(found), _summary(expected))

    @contextlib.contextmanager
    def raises(self, what: str, kind: type[Exception], message: str = "") -> Iterator[None]:
        """The block must raise `kind`, with a text that contains `message`."""
        try:
            yield
        except kind as error:
            self.contains(what, str(error), message)
        except Exception as error:
            self.fail(f"{what}: expected {kind.__name__}, found {error!r}")
        else:
            self.fail(f"{what}: expected {kind.__name__}, but it succeeded")

    def fail(self, message: str) -> None:
        self.violated += 1
        print(f"FAILED {message}", flush=True)


def _summary(content: bytes) -> str:
    return f"{len(content)} bytes with SHA-256 {hashlib.sha256(content).hexdigest()}"
