"""Upgrades a cluster one process at a time under fid and S3 load, finalizes, and restarts each server again.

    scripts/check s3-upgrade [OLD_BINARY] [--objects 5500] [--writes 200] [--watch 30]

The cluster has three servers, three volume servers and a standalone gateway. Its volumes invite moves: some have a
single replica, some a narrower erasure code than six servers allow, and one server is empty. The old binary is by
default RELEASED_DULSE, or a build of the last release that is made once.

Exit 1 if anything is lost or changed, if a replica or shard moves, if a volume changes its replication or code, or if
the old binary is still admitted afterwards.
"""

import argparse
import hashlib
import os
import time
from dataclasses import replace
from functools import partial
from xml.etree import ElementTree

import s3_bulk
from dulse_process import Dulse
from entry import run_check
from file_ledger import BackgroundLoad, FidApi, Ledger, Violation
from launcher import wait_until
from process import ScriptError
from release import released_binary
from s3_deployment import Deployment
from s3_load import Load
from s3_sample import Response, Sample, call
from servers import get_json, say
from volume_placement import Placement, placements

# Short, so that the new collector runs beside old gateways and before the final check.
GC_GRACE_S = 5
# An old server that is admitted at all has joined by then.
JOIN_S = 5
CODING_LEVEL = 2
# Volumes with one replica in collections whose default is two, as a server that grew into a cluster has them.
SINGLE_REPLICA_QUERIES = ("replication=000", "replication=000&collection=s3", "replication=000&collection=single")
FILES_PER_QUERY, FILE_BYTES = 20, 20_000
FID_PAUSE_S = 0.05


class Placements:
    """The placement that each volume had when it was first seen."""

    def __init__(self, cluster: Deployment) -> None:
        self.cluster = cluster
        self.known: dict[int, Placement] = {}

    def verify(self, when: str) -> None:
        found = wait_until("the cluster is healthy", lambda: placements(self.cluster.leader().master))
        for volume, placement in self.known.items():
            if found.get(volume) != placement:
                raise Violation(f"volume {volume} has changed {when}: from {placement} to {found.get(volume)}")
        self.known = found

    def watch(self, seconds: float, when: str) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            time.sleep(1)
            self.verify(when)

    def summary(self) -> str:
        coded = sum(placement.code is not None for placement in self.known.values())
        single = sum(placement.replication == "000" for placement in self.known.values())
        return f"none of {len(self.known)} volumes moved or changed ({coded} coded, {single} with one replica)"


def masters(cluster: Deployment) -> list[str]:
    return [server.master for server in cluster.servers]


def add_volume_server(cluster: Deployment, label: str) -> Dulse:
    host = cluster.add("volume", label)
    host.launch()
    cluster.wait_until_joined(host)
    return host


def store_files(cluster: Deployment, ledger: Ledger, *queries: str) -> None:
    for query in queries:
        ledger.store(FidApi(partial(masters, cluster), query), [FILE_BYTES] * FILES_PER_QUERY)


def encode_volumes(cluster: Deployment) -> None:
    """Codes every volume that holds data, if the old binary can."""
    view = get_json(cluster.leader().master, "/ui/status.json")
    if view.get("feature_level", 1) < CODING_LEVEL:
        say("the old binary has no erasure coding")
        return
    cluster.admin("volume", "encode", *(str(volume["id"]) for volume in view["volumes"] if volume["live_needles"]))


def content(response: Response) -> Response:
    """Without what differs between releases: the namespace, the order of unlike elements, and the paging markers."""
    if not response.body.startswith("<?xml"):
        return response

    def flatten(element: ElementTree.Element) -> str:
        kept = (child for child in element if not child.tag.endswith(("IdMarker", "NextKeyMarker")))
        children = "".join(map(flatten, sorted(kept, key=lambda child: child.tag)))
        return f"({element.tag.rpartition('}')[2]} {element.attrib} {element.text!r} {children})"

    return replace(response, body=flatten(ElementTree.fromstring(response.body)))


def compare(cluster: Deployment, host: Dulse, sample: Sample, expected: list[Response]) -> None:
    found = wait_until(f"{host.name} serves the sample", lambda: sample.responses(host.s3))
    for before, after in zip(expected, found, strict=True):
        if content(before) != content(after):
            raise ScriptError(f"at {host.name}: expected {before}, found {after}")


def require_finalize_refused(cluster: Deployment) -> None:
    try:
        cluster.admin("cluster", "finalize-upgrade")
    except ScriptError as error:
        say(f"refused while a server is old: {error}")
    else:
        raise ScriptError("finalize-upgrade succeeded while a server ran the old binary")


def require_gateway_refused(cluster: Deployment, gateway: Dulse) -> None:
    """It may neither serve a request nor claim that an object is absent."""
    for method in ("GET", "PUT", "DELETE"):
        status, _, body = gateway.s3.call(method, "plain/old/described")
        if status < 400 or status == 404:
            raise ScriptError(f"an old gateway returned {status} to a {method} after the upgrade")
    say(f"old gateway refused: {status} {body.decode()}")
    gateway.kill9()


def require_servers_refused(cluster: Deployment, old: str) -> None:
    newcomer = cluster.add("volume", "old-volume")
    newcomer.binary = old
    newcomer.launch()
    time.sleep(JOIN_S)
    if cluster.has_joined(newcomer):
        raise ScriptError("an old volume server joined after the upgrade")
    say(f"old volume server refused: {newcomer.log_tail(1).strip()}")
    newcomer.kill9()

    server = cluster.servers[0]
    with cluster.stopped(server):
        server.binary = old
        server.launch()
        wait_until("the old binary refuses an upgraded directory", lambda: server.exit_code, 30)
        say(f"downgrade refused: {server.log_tail(1).strip()}")
        server.binary = cluster.binary
        server.launch()


def finish_sample(cluster: Deployment, sample: Sample) -> None:
    """Locks of the old binary hold, and its open upload can be completed."""
    s3 = cluster.servers[0].s3
    for version in sample.locked:
        path, _, query = version.partition("?")
        if (status := s3.call("DELETE", path, query=query)[0]) != 403:
            raise ScriptError(f"DELETE of the locked {version} returned {status}")
    for upload in sample.uploads:
        call(s3, "POST", upload.target, upload.completion)
        if hashlib.sha256(s3.call("GET", upload.target.partition("?")[0])[2]).hexdigest() != upload.sha256:
            raise ScriptError(f"{upload.target} has the wrong content after its completion")


def upgrade(cluster: Deployment, new: str, objects: int, writes: int, watch_s: float) -> None:
    old, ledger, placed = cluster.binary, Ledger(), Placements(cluster)
    cluster.start()
    volume_servers = [add_volume_server(cluster, label) for label in ("v1", "v2")]
    gateway, forgotten = cluster.add("s3", "gateway"), cluster.add("s3", "forgotten-gateway")
    for host in (gateway, forgotten):
        host.launch()
        host.wait_for_s3()
    store_files(cluster, ledger, "", "collection=photos")
    sample = Sample(gateway.s3)
    sample.write("old")
    sample.change("old")
    expected = sample.responses(gateway.s3)
    encode_volumes(cluster)
    store_files(cluster, ledger, "", *SINGLE_REPLICA_QUERIES)
    # One log entry for each object: 5,000 of them make the old binary take a snapshot.
    s3_bulk.store(cluster.leader().s3, "bulk", objects, concurrency=1)
    listing = s3_bulk.verify(gateway.s3, "bulk", objects)
    volume_servers.append(add_volume_server(cluster, "v3"))
    placed.verify("before the upgrade")

    cluster.binary = new
    gateways = [*cluster.servers, gateway]
    fid_load = BackgroundLoad(ledger, [FidApi(partial(masters, cluster))], FID_PAUSE_S)
    with Load([host.s3 for host in gateways], "load") as load, fid_load:
        for host in (*cluster.servers, *volume_servers, gateway):
            load.wait_for_writes(writes)
            if host in (cluster.servers[-1], volume_servers[-1]):
                require_finalize_refused(cluster)
            with cluster.stopped(host):
                host.binary, host.settings["DULSE_S3_GC_GRACE"] = new, f"{GC_GRACE_S}s"
                host.launch()
            # Old and new masters both lead while versions are mixed.
            for leader in (cluster.servers[-1], cluster.servers[0]):
                cluster.make_leader(leader)
                load.wait_for_writes(writes)
            compare(cluster, host if host in gateways else gateway, sample, expected)
            placed.verify(f"with the upgrade of {host.name}")
            say(f"{host.name} upgraded")
        compare(cluster, forgotten, sample, expected)
        say(cluster.finalize_upgrade())
        load.wait_for_writes(writes)
        placed.watch(watch_s, "after finalize-upgrade")
        require_gateway_refused(cluster, forgotten)
        require_servers_refused(cluster, old)
        # Replicas and stubs that the old binary wrote must also pass a start at the new level.
        for host in (*cluster.servers[1:], *volume_servers):
            with cluster.stopped(host):
                host.launch()
            placed.verify(f"with the restart of {host.name}")
        load.wait_for_writes(writes)

    time.sleep(2 * GC_GRACE_S)
    for server in cluster.servers:
        cluster.make_leader(server)
        compare(cluster, gateway, sample, expected)
        s3_bulk.verify(server.s3, "bulk", objects, listing)
    load.verify()
    say(f"files by fid: none of {ledger.read_all()} is lost; {fid_load.summary()}")
    placed.verify("by the end")
    say(placed.summary())
    finish_sample(cluster, sample)
    say(cluster.admin("s3", "check")[-500:])
    say(f"upgraded: {objects} objects and {len(expected)} sample responses are unchanged on every master")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", nargs="?", type=os.path.realpath, help="a binary of a lower feature level")
    parser.add_argument("--objects", type=int, default=5_500, help="stored first; the default forces a snapshot")
    parser.add_argument("--writes", type=int, default=200, help="acknowledged writes between two steps")
    parser.add_argument("--watch", type=float, default=30, help="seconds to watch for moves after finalizing")
    options = parser.parse_args()
    with Deployment(options.old or released_binary()) as cluster:
        upgrade(cluster, os.environ["DULSE"], options.objects, options.writes, options.watch)


if __name__ == "__main__":
    run_check(main, Violation)
