"""The ordinary events that change where a server is: its rack, or its address.

Each returns False if the site has nothing to apply it to.
"""

import time

from operator_calm import await_health
from operator_events import Scene, restart
from operator_nodes import Node

# How long a name still resolves to the old address.
DNS_LAGS_S = (0, 2, 5)
EXCHANGE_SHARE = 0.6


def change_rack(scene: Scene) -> bool:
    """With replication 010, the server may join the rack of its other replicas. Otherwise it gets a rack of its own."""
    site = scene.site
    node = scene.random.choice(site.volume_servers())
    other_racks = sorted({other.rack for other in site.volume_servers() if other is not node})
    rack = f"rack-of-{node}"
    if site.promised_racks > 1 and len(other_racks) >= site.promised_racks:
        rack = scene.random.choice([rack, *other_racks, *other_racks])
    if rack == node.rack:
        return False
    site.note(f"put {node} in rack {rack}")
    restart(scene, node, is_orderly=True, changed_flags={"rack": rack})
    return True


def change_address(scene: Scene) -> bool:
    """A master's peers know it by what it advertises, so only a name lets its address change."""
    site = scene.site
    movable = [node for node in site.nodes if site.has_names or not node.has_master]
    if not movable:
        return False
    if len(movable) > 1 and scene.chance(EXCHANGE_SHARE):
        first, second = scene.random.sample(movable, 2)
        _move(scene, {first: second.machine, second: first.machine})
    else:
        _move(scene, {scene.random.choice(movable): site.new_machine()})
    return True


def _move(scene: Scene, addresses: dict[Node, str]) -> None:
    site = scene.site
    lag_s = scene.random.choice(DNS_LAGS_S) if site.has_names else 0
    moves = ", and ".join(f"{node} at {address}" for node, address in addresses.items())
    site.note(f"restart {moves}" + f"; DNS lags by {lag_s} s" * site.has_names)
    # Nobody can reach a server before its name has its new address, and has been resolved again.
    with scene.timeline.period("down", *addresses), scene.timeline.period("silenced", *addresses):
        for node in addresses:
            node.halt()
        for node, address in addresses.items():
            node.reconfigure({"bind" if site.has_names else "ip": address})
            node.launch()
        time.sleep(lag_s)
        site.publish_names()
        for node in addresses:
            node.await_announcement()
        await_health(site)
    scene.traffic.send_one_of_each()
