"""Hooks that schemathesis loads: they keep requests cheap and useful, and record the status of each response."""

import os
import re
from typing import Any

import schemathesis

MAX_NEW_VOLUMES = 2


def lowered(value: Any, most: float, limit: float) -> Any:
    """`most` for a valid number above it. An invalid value stays, because the server must refuse it."""
    if isinstance(value, list):
        return [lowered(each, most, limit) for each in value]
    try:
        return most if most < float(value) <= limit else value
    except TypeError, ValueError, OverflowError:
        return value


def before_call(context: Any, case: Any, kwargs: dict[str, Any]) -> None:
    bounds: dict[str, tuple[float, float]] = {"writableVolumeCount": (MAX_NEW_VOLUMES, 2**64)}
    if case.path == "/vol/grow":
        bounds["count"] = MAX_NEW_VOLUMES, 1000
    # A random digest never matches, so the upload would not get far.
    if re.fullmatch("[A-Za-z0-9+/]{22}==", str(case.headers.get("Content-MD5"))):
        del case.headers["Content-MD5"]
    for parameters in (case.query, case.body):
        if isinstance(parameters, dict):
            parameters.update({name: lowered(parameters[name], *bounds[name]) for name in bounds if name in parameters})


def after_call(context: Any, case: Any, response: Any) -> None:
    # Schemathesis also tries methods that the description lacks.
    if response.request.method == case.operation.method.upper():
        with open(os.environ["STATUS_LOG"], "a") as log:
            print(case.operation.label, response.status_code, file=log)


def filter_failure(context: Any, failure: Any, case: Any, response: Any) -> bool:
    """A download has the content type that its request asks for, even if that is no media type."""
    is_overridden = response.status_code in (200, 206) and "response-content-type" in case.query
    return not (is_overridden and failure.title in ("Malformed media type", "Content deserialization error"))


schemathesis.hook(filter_failure)
schemathesis.hook(before_call)
schemathesis.hook(after_call)
