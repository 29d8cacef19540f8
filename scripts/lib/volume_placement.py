"""Where a cluster keeps each volume, and how it protects it."""

from dataclasses import dataclass

from process import ScriptError
from servers import get_json


@dataclass(frozen=True)
class Placement:
    """Servers are named by their ids, which outlast a change of address."""

    replication: str
    code: str | None
    # Of a coded volume, the servers with a stub.
    replicas: list[str]
    # In the order of the shards' numbers.
    shards: list[str]


def placements(master: str) -> dict[int, Placement]:
    """By volume id. Raises ScriptError unless the cluster is healthy, because only live servers are listed."""
    view = get_json(master, "/ui/status.json")
    if view["health"]["verdict"] != "healthy":
        raise ScriptError(f"the cluster is not healthy: {view['health']['findings']}")
    server_ids = {server["url"]: server["id"] for server in view["servers"]}
    coded = {volume["id"]: volume for volume in get_json(master, "/cluster/erasure-coding")["volumes"]}
    found = {}
    for volume in view["volumes"]:
        locations = get_json(master, f"/dir/lookup?volumeId={volume['id']}")["locations"]
        coding = coded.get(volume["id"], {"code": None, "shards": []})
        # The verdict is the leader's, but each master polls for shards itself, and 0.1.1 lists none until it has.
        if coding["code"] and {shard["state"] for shard in coding["shards"]} != {"intact"}:
            raise ScriptError(f"{master} has not seen all shards of volume {volume['id']}: {coding['shards']}")
        found[volume["id"]] = Placement(
            replication=volume["replication"],
            code=coding["code"],
            replicas=sorted(server_ids[location["url"]] for location in locations),
            shards=[server_ids[shard["server"]] for shard in coding["shards"]],
        )
    return found
