"""Records what a check expected and what happened."""

from collections.abc import Callable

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

    def fail(self, message: str) -> None:
        self.violated += 1
        print(f"FAILED {message}", flush=True)
