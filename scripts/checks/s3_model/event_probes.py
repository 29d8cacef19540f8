"""Observes the members of notification rules. The integration tests observe the events themselves."""

from typing import Any

from fixture import TARGET_ARN, Fixture, expect
from probes import INVALID_ARGUMENT, probe
from shapes import lookup


@probe(r"PutBucketNotification\w*\.NotificationConfiguration\.Queue.*")
def notification_rule(f: Fixture, value: Any) -> None:
    if f.member in ("Queue", "QueueArn"):
        f.rejects(TARGET_ARN + "-unknown", INVALID_ARGUMENT)
        value = TARGET_ARN.replace("us-east-1", "eu-west-1")
    if "FilterRules" in f.path:
        f.set(f.path.removesuffix(f.member) + "Name", "prefix")
        f.set(f.path.removesuffix(f.member) + "Value", "photos/")
    if f.member == "Event":
        f.set(f.path + "s", None)
    f.send(value)
    stored = f.call("GetBucketNotificationConfiguration")["QueueConfigurations"][0]
    # The deprecated operation has other names for the same elements.
    path = {"Event": "Events", "Queue": "QueueArn"}.get(f.member, f.path.split(".", 2)[2])
    expect(lookup(stored, path), value.capitalize() if f.member == "Name" else value)
