"""Upgrades three servers and a standalone gateway one by one under S3 load, then finalizes the upgrade.

    scripts/check s3-upgrade OLD_BINARY [--objects 5500] [--writes 200]

Exit 1 if anything is lost or changed, or if the old binary is still admitted afterwards.
"""

import argparse
import hashlib
import os
import sys
import time

import s3_bulk
from process import ScriptError
from s3_deployment import Deployment, Host, wait_until
from s3_load import Load
from s3_sample import Response, Sample, call
from servers import get_json, say

# Short, so that the new collector runs beside old gateways and before the final check.
GC_GRACE_S = 5
NEW_FLAGS = (f"--s3-gc-grace={GC_GRACE_S}s",)
# An old server that is admitted at all has joined by then.
JOIN_S = 5


def compare(cluster: Deployment, host: Host, sample: Sample, expected: list[Response]) -> None:
    found = wait_until(f"{host.name} serves the sample", lambda: sample.responses(cluster.s3(host)))
    for before, after in zip(expected, found, strict=True):
        if before != after:
            raise ScriptError(f"at {host.name}: expected {before}, found {after}")


def require_finalize_refused(cluster: Deployment) -> None:
    try:
        cluster.admin("cluster", "finalize-upgrade")
    except ScriptError as error:
        say(f"refused while a server is old: {error}")
    else:
        raise ScriptError("finalize-upgrade succeeded while a server ran the old binary")


def require_gateway_refused(cluster: Deployment, gateway: Host) -> None:
    """It may neither serve a request nor claim that an object is absent."""
    for method in ("GET", "PUT", "DELETE"):
        status, _, body = cluster.s3(gateway).call(method, "plain/old/described")
        if status < 400 or status == 404:
            raise ScriptError(f"an old gateway returned {status} to a {method} after the upgrade")
    say(f"old gateway refused: {status} {body.decode()}")
    gateway.kill9()


def require_servers_refused(cluster: Deployment, old: str) -> None:
    newcomer = cluster.add("volume", "old-volume")
    newcomer.run(old)
    time.sleep(JOIN_S)
    servers = get_json(cluster.leader().address, "/ui/status.json")["servers"]
    if any(server["is_alive"] and f"{newcomer.ip}:" in str(server) for server in servers):
        raise ScriptError("an old volume server joined after the upgrade")
    say(f"old volume server refused: {newcomer.log_tail(1).strip()}")
    newcomer.kill9()

    server = cluster.servers[0]
    server.stop()
    server.run(old)
    wait_until("the old binary refuses an upgraded directory", server.exit_code, 30)
    say(f"downgrade refused: {server.log_tail(1).strip()}")
    server.run(cluster.binary, *NEW_FLAGS)
    cluster.wait_until_whole()


def finish_sample(cluster: Deployment, sample: Sample) -> None:
    """Locks of the old binary hold, and its open upload can be completed."""
    s3 = cluster.s3(cluster.servers[0])
    for version in sample.locked:
        path, _, query = version.partition("?")
        if (status := s3.call("DELETE", path, query=query)[0]) != 403:
            raise ScriptError(f"DELETE of the locked {version} returned {status}")
    for upload in sample.uploads:
        call(s3, "POST", upload.target, upload.completion)
        if hashlib.sha256(s3.call("GET", upload.target.partition("?")[0])[2]).hexdigest() != upload.sha256:
            raise ScriptError(f"{upload.target} has the wrong content after its completion")


def upgrade(cluster: Deployment, new: str, objects: int, writes: int) -> None:
    old = cluster.binary
    cluster.start()
    gateway, forgotten = cluster.add("s3", "gateway"), cluster.add("s3", "forgotten-gateway")
    for host in (gateway, forgotten):
        host.run(old)
        cluster.wait_for_s3(host)
    sample = Sample(cluster.s3(gateway))
    sample.write("old")
    sample.change("old")
    expected = sample.responses(cluster.s3(gateway))
    # One log entry for each object: 5,000 of them make the old binary take a snapshot.
    s3_bulk.store(cluster.s3(cluster.leader()), "bulk", objects, concurrency=1)
    listing = s3_bulk.verify(cluster.s3(gateway), "bulk", objects)

    cluster.binary = new
    hosts = [*cluster.servers, gateway]
    with Load([cluster.s3(host) for host in hosts], "load") as load:
        for host in hosts:
            load.wait_for_writes(writes)
            if host is cluster.servers[-1]:
                require_finalize_refused(cluster)
            host.stop()
            host.run(new, *NEW_FLAGS)
            cluster.wait_until_whole()
            # Old and new masters both lead while versions are mixed.
            for leader in (cluster.servers[-1], cluster.servers[0]):
                cluster.make_leader(leader)
                load.wait_for_writes(writes)
            compare(cluster, host, sample, expected)
            say(f"{host.label} upgraded")
        compare(cluster, forgotten, sample, expected)
        say(wait_until("the upgrade is finalized", lambda: cluster.admin("cluster", "finalize-upgrade")))
        load.wait_for_writes(writes)
        require_gateway_refused(cluster, forgotten)
        require_servers_refused(cluster, old)
        load.wait_for_writes(writes)

    time.sleep(2 * GC_GRACE_S)
    for server in cluster.servers:
        cluster.make_leader(server)
        compare(cluster, gateway, sample, expected)
        s3_bulk.verify(cluster.s3(server), "bulk", objects, listing)
    load.verify()
    finish_sample(cluster, sample)
    say(cluster.admin("s3", "check")[-500:])
    say(f"upgraded: {objects} objects and {len(expected)} sample responses are unchanged on every master")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=os.path.realpath, help="a binary of a lower feature level")
    parser.add_argument("--objects", type=int, default=5_500, help="stored first; the default forces a snapshot")
    parser.add_argument("--writes", type=int, default=200, help="acknowledged writes between two steps")
    options = parser.parse_args()
    with Deployment(options.old) as cluster:
        upgrade(cluster, os.environ["DULSE"], options.objects, options.writes)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(f"error: {error}")
