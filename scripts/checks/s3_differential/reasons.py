"""Reads differences.toml, and verifies its quotations against the documentation in botocore's service model."""

import html
import re
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from botocore.loaders import Loader

from process import ScriptError


@dataclass(frozen=True)
class Reason:
    title: str
    patterns: list[re.Pattern[str]]

    def covers(self, difference: str) -> bool:
        return any(pattern.fullmatch(difference) for pattern in self.patterns)


def load() -> list[Reason]:
    entries = tomllib.loads(Path(__file__).with_name("differences.toml").read_text(encoding="utf-8"))
    model = Loader().load_service_model("s3", "service-2")
    for title, entry in entries.items():
        if not ({"model", "guide", "recorded", "reason"} & entry.keys()):
            raise ScriptError(f"differences.toml: {title!r} has no evidence")
        for name, quotation in entry.get("model", {}).items():
            documented = model["operations"].get(name) or model["shapes"].get(name, {})
            if not any(quotation in text for text in _texts(documented)):
                raise ScriptError(f"differences.toml: AWS's model of {name} does not say {quotation!r}")
    return [Reason(title, [re.compile(text) for text in entry["differences"]]) for title, entry in entries.items()]


def _texts(node: object) -> Iterator[str]:
    """Every name and every text in a part of the model, without its markup."""
    if isinstance(node, dict):
        for name, child in node.items():
            yield name
            yield from _texts(child)
    elif isinstance(node, str):
        yield " ".join(html.unescape(re.sub("<[^>]+>", "", node)).split())
