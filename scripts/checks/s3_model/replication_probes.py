"""Observes the members of replication rules. `scripts/check copies` observes the copies themselves."""

from typing import Any

from fixture import Fixture, expect
from probes import INVALID_ARGUMENT, probe
from shapes import lookup


@probe(r"PutBucketReplication\.ReplicationConfiguration\..*")
def replication_rule(f: Fixture, value: Any) -> None:
    if f.member in ("Role", "Bucket"):
        value = lookup(f.base, f.path)
        f.rejects(value + "-unknown", INVALID_ARGUMENT)
    f.send(value)
    expect(lookup(f.call("GetBucketReplication"), f.path), value)
