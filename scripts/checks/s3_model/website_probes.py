"""Observes the members of a website configuration. `scripts/check applications website` observes the pages."""

from typing import Any

from fixture import Fixture, expect
from probes import probe
from shapes import lookup

ROOT = "WebsiteConfiguration"
VALID = {"HttpErrorCodeReturnedEquals": "404", "HttpRedirectCode": "302"}


@probe(rf"PutBucketWebsite\.{ROOT}\..*")
def website(f: Fixture, value: Any) -> None:
    if ".RedirectAllRequestsTo." in f.path:
        f.set(f"{ROOT}.IndexDocument", None)
    if ".Condition." in f.path:
        f.set(f"{ROOT}.RoutingRules.Redirect.Protocol", "https")
    if f.member in VALID:
        f.rejects(value, "400 InvalidRequest")
        value = VALID[f.member]
    f.send(value)
    expect(lookup(f.call("GetBucketWebsite"), f.path.removeprefix(f"{ROOT}.")), value)
