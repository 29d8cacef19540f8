"""Names that are long, contain HTML, and contain what URLs, XML and policies treat specially."""

import secrets

# Without a slash, so that it can be a file name. An element of this class in the page is a violation.
HTML = "<img class=injected src=x onerror=alert(1)>&amp;\"' ü+%41#?*${x}"
FOLDER = f"{HTML}{'F' * 300}/"
USER_NAME_CHARS = 64
BUCKET_NAME_CHARS = 63


def file_name(label: str) -> str:
    """Within the 255 bytes that a file system allows."""
    return f"{label}{HTML}{'W' * 170}.txt"


def bucket_name() -> str:
    return secrets.token_hex(4).ljust(BUCKET_NAME_CHARS, "w")


def iam_name() -> str:
    """IAM's names cannot contain HTML."""
    return f"{secrets.token_hex(4)}+=,.@_-".ljust(USER_NAME_CHARS, "W")
