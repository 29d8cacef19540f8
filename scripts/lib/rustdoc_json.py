"""Joins the rustdoc JSON of a crate with that of the internal crates whose items it re-exports.

cargo-semver-checks reads one crate at a time, and would take an item that has moved to another for removed.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import partial
from typing import Any

Document = dict[str, Any]

# The fields whose numbers are item ids. Every value in `links` is one too.
ID_FIELDS = frozenset(("id", "items", "impls", "implementations", "parent", "fields", "variants", "tuple"))
OWN_CRATE = 0


class Numbering:
    """Gives an item, and a crate, one number in all documents."""

    def __init__(self, documents: Mapping[str, Document]) -> None:
        self.documents = documents
        self.items: dict[Hashable, int] = {}
        self.external_crates: dict[int, Any] = {}
        self._crates: dict[str, int] = {}

    def item(self, crate: str, number: int) -> int:
        summary = self.documents[crate]["paths"].get(str(number))
        # Fields, methods and impls have no path of their own.
        key = (summary["kind"], *summary["path"]) if summary and summary["kind"] != "impl" else (crate, number)
        return self.items.setdefault(key, len(self.items))

    def crate(self, crate: str, number: int) -> int:
        external = self.documents[crate]["external_crates"].get(str(number))
        if external is None or external["name"] in self.documents:
            return OWN_CRATE
        joined = self._crates.setdefault(external["name"], len(self._crates) + 1)
        self.external_crates[joined] = external
        return joined


def join(name: str, read: Callable[[str], Document], is_internal: Callable[[str], bool]) -> Document:
    """The document of crate `name`, as if it defined what it re-exports from internal crates."""
    documents, waiting = dict[str, Document](), [name]
    while waiting:
        if (crate := waiting.pop()) not in documents:
            documents[crate] = read(crate)
            waiting += filter(is_internal, _reexported_crates(documents[crate]))
    if len(documents) == 1:
        return documents[name]
    numbering = Numbering(documents)
    tables: dict[str, dict[int, Any]] = {"index": {}, "paths": {}}
    for crate, document in documents.items():
        renumber = partial(numbering.item, crate)
        for table, entries in tables.items():
            for number, entry in document[table].items():
                # A crate also describes the traits of others that it implements, but their own crate's entry counts.
                if entry["crate_id"] == OWN_CRATE or renumber(int(number)) not in entries:
                    owner = {"crate_id": numbering.crate(crate, entry["crate_id"])}
                    entries[renumber(int(number))] = _renumbered(entry, "", renumber) | owner
        tables["index"][renumber(document["root"])]["inner"]["module"]["is_crate"] = crate == name
    root = numbering.item(name, documents[name]["root"])
    return documents[name] | tables | {"root": root, "external_crates": numbering.external_crates}


def _reexported_crates(document: Document) -> Iterator[str]:
    for item in document["index"].values():
        is_reexport = item["visibility"] == "public" and "use" in item["inner"]
        if is_reexport and (target := document["paths"].get(str(item["inner"]["use"]["id"]))):
            yield target["path"][0]


def _renumbered(value: Any, field: str, renumber: Callable[[int], int]) -> Any:
    if isinstance(value, dict):
        return {key: _renumbered(inner, "id" if field == "links" else key, renumber) for key, inner in value.items()}
    if isinstance(value, list):
        return [_renumbered(inner, field, renumber) for inner in value]
    return renumber(value) if field in ID_FIELDS and isinstance(value, int) else value
