"""Walks botocore's shapes. A path such as `Delete.Objects.Key` names a member, in the first item of any list."""

import base64
import hashlib
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

Params = dict[str, Any]

PAST, FUTURE = datetime(2001, 1, 1, tzinfo=UTC), datetime(datetime.now(UTC).year + 2, 1, 1, tzinfo=UTC)
ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
MASTER_KEY = "named-key"
BY_TYPE = {
    "blob": b"sample",
    "boolean": True,
    "integer": 3,
    "long": 3,
    "map": {"color": "blue"},
    "string": "sample",
    "timestamp": FUTURE,
}
# Members whose syntax the model does not describe, by the end of their names.
BY_NAME = {
    "AllowedMethods": "PUT",
    "ContentType": "text/x-sample",
    "KMSMasterKeyID": MASTER_KEY,
    "MFA": "20899872 301749",
    "Range": "bytes=1-3",
    "SSECustomerAlgorithm": "AES256",
    "SSECustomerKey": "k" * 32,
    "SSECustomerKeyMD5": base64.b64encode(hashlib.md5(b"k" * 32).digest()).decode(),
    "SSEKMSKeyId": MASTER_KEY,
    "Tagging": "color=blue",
    "URI": ALL_USERS,
    "WebsiteRedirectLocation": "/elsewhere",
    **{f"Grant{name}": f'uri="{ALL_USERS}"' for name in ("FullControl", "Read", "ReadACP", "Write", "WriteACP")},
}


def item_shape(shape: Any) -> Any:
    return shape.member if shape.type_name == "list" else shape


def leaves(shape: Any, prefix: str = "") -> Iterator[tuple[str, list[Any]]]:
    """The path of every member without members, and the values to try: all of an enum's, otherwise one."""
    for name, member in shape.members.items():
        item = item_shape(member)
        if item.type_name == "structure" and item.members:
            yield from leaves(item, f"{prefix}{name}.")
        else:
            yield prefix + name, getattr(item, "enum", None) or [sample(item, name)]


def sample(shape: Any, name: str = "") -> Any:
    """A valid value, with only the required members."""
    if shape.type_name == "structure":
        return {member: sample(shape.members[member], member) for member in shape.required_members}
    if shape.type_name == "list":
        return [sample(shape.member, name)]
    if getattr(shape, "enum", None):
        return shape.enum[0]
    return next((value for end, value in BY_NAME.items() if name.endswith(end)), BY_TYPE[shape.type_name])


def with_member(shape: Any, params: Any, path: str, value: Any) -> Any:
    """A copy of `params` with the member set, or removed if `value` is None. Creates missing parents."""
    if shape.type_name == "list" and (path or value is not None):
        return [with_member(shape.member, params[0], path, value), *params[1:]]
    if not path:
        return value
    name, _, rest = path.partition(".")
    member = shape.members[name]
    changed = params | {name: with_member(member, params.get(name, sample(member, name)), rest, value)}
    return {key: item for key, item in changed.items() if item is not None}


def lookup(found: Any, path: str) -> Any:
    """The member's value, or None."""
    for name in path.split("."):
        found = (found or {}).get(name)
        if isinstance(found, list):
            found = found[0] if found else None
    return found
