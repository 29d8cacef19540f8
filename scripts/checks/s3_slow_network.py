"""Three servers with default flags on slow networks.

    scripts/check s3-slow-network [--only round-trips|latency|catch-up] [--rtt-ms 100] [--seconds 20]
                                  [--mbit 100] [--objects 100000] [--join-seconds 120]

Exit 1 unless S3 works at a round trip of 100 ms, through a failover too, and a follower that missed writes or was
wiped catches up over 100 Mbit/s. Prints how many round trips between servers a lone PUT takes.
Needs root, iproute2 and /dev/net/tun.
"""

import argparse
import contextlib
import shutil
import statistics
import time
from functools import partial

import s3_bulk
import slow_links
from dulse_process import MASTER_PORT
from entry import run_check
from launcher import wait_until
from namespaces import Network
from process import ScriptError
from s3_client import S3
from s3_deployment import Deployment
from s3_load import Load
from servers import say

LONE_PUTS = 11


def steady_load(cluster: Deployment, bucket: str, seconds: int) -> None:
    """Once the cluster has adapted to its network, no request may fail."""
    with Load([server.s3 for server in cluster.servers], bucket) as load:
        load.wait_for_writes(20)
        early = len(load.failures)
        time.sleep(seconds)
        load.wait_for_writes(5)
    load.verify()
    if late := load.failures[early:]:
        raise ScriptError(f"{len(late)} requests failed without a fault: {late[:3]}")


def count_round_trips(cluster: Deployment, round_trip_ms: float) -> None:
    """The median of PUTs that are sent one at a time, at each gateway."""
    leader = cluster.leader()
    wait_until("the bucket exists", lambda: leader.s3.call("PUT", "lone")[0] in (200, 409))
    for server in cluster.servers:
        wait_until("a PUT succeeds", partial(_put_seconds, server.s3, f"lone/{server.name}"))
        times = [_put_seconds(server.s3, f"lone/{server.name}-{number}") for number in range(LONE_PUTS)]
        milliseconds = statistics.median(times) * 1e3
        role = "the leader" if server is leader else "a follower"
        say(f"a lone PUT at {role}: {milliseconds:.0f} ms, or {milliseconds / round_trip_ms:.1f} round trips")


def _put_seconds(s3: S3, path: str) -> float:
    began = time.monotonic()
    if (status := s3.call("PUT", path, bytes(1024))[0]) != 200:
        raise ScriptError(f"a PUT returned {status}")
    return time.monotonic() - began


def long_round_trip(cluster: Deployment, network: Network, round_trip_ms: int, seconds: int | None) -> None:
    """Without `seconds`, it only counts round trips."""
    names = [server.name for server in cluster.servers]
    with slow_links.latency(network, names, round_trip_ms):
        cluster.start()
        measured = slow_links.measure_round_trip_ms(network, names[0], (cluster.servers[1].ip, MASTER_PORT))
        if measured < round_trip_ms:
            raise ScriptError(f"the relay has no effect: the round trip takes {measured:.0f} ms")
        say(f"cluster founded at a measured round trip of {measured:.0f} ms")
        count_round_trips(cluster, measured)
        if seconds is None:
            return
        steady_load(cluster, "founded", seconds)
        leader = cluster.leader()
        with Load([server.s3 for server in cluster.servers], "failover") as load:
            load.wait_for_writes(10)
            leader.kill9()
            load.wait_for_writes(20)
            leader.launch()
            cluster.wait_until_whole()
        load.verify()
    for server in cluster.servers:
        server.stop()
    cluster.start()
    with slow_links.latency(network, names, round_trip_ms):
        say("restarted on a fast network, which now slows down")
        steady_load(cluster, "slowed", seconds)


def catch_up(cluster: Deployment, network: Network, mbit_per_s: int, objects: int, limit_s: int) -> None:
    leader = cluster.leader()
    follower = next(server for server in cluster.servers if server is not leader)
    slow_links.limit_rate(network, follower.name, mbit_per_s)
    # A short absence is made up from the log, a long one and an empty directory from a snapshot.
    for bucket, missed in (("short-absence", min(objects, 6_000)), ("long-absence", objects), ("wiped", 100)):
        cluster.make_leader(leader)
        follower.kill9()
        if bucket == "wiped":
            shutil.rmtree(follower.directory / "master")
        s3_bulk.store(leader.s3, bucket, missed)
        expected = s3_bulk.listing(leader.s3, bucket)
        with Load([leader.s3], f"load-{bucket}") as load:
            load.wait_for_writes(20)
            began, before = time.monotonic(), slow_links.received_bytes(network, follower.name)
            follower.launch()
            cluster.wait_until_whole(limit_s)
            seconds = time.monotonic() - began
            megabytes = (slow_links.received_bytes(network, follower.name) - before) / 1e6
        cluster.make_leader(follower)
        s3_bulk.verify(follower.s3, bucket, missed, expected)
        say(f"{bucket}: caught up in {seconds:.1f} s, receiving {megabytes:.1f} MB over {mbit_per_s} Mbit/s")
        load.verify()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("round-trips", "latency", "catch-up"))
    parser.add_argument("--rtt-ms", type=int, default=100)
    parser.add_argument("--seconds", type=int, default=20, help="length of each steady load")
    parser.add_argument("--mbit", type=int, default=100)
    parser.add_argument("--objects", type=int, default=100_000, help="writes that the follower misses")
    parser.add_argument("--join-seconds", type=int, default=120, help="how long it may take to catch up")
    options = parser.parse_args()
    with contextlib.closing(Network()) as network, Deployment(network=network) as cluster:
        network.add("client")
        network.enter("client")
        if options.only == "catch-up":
            cluster.start()
        else:
            seconds = None if options.only == "round-trips" else options.seconds
            long_round_trip(cluster, network, options.rtt_ms, seconds)
        if options.only in (None, "catch-up"):
            catch_up(cluster, network, options.mbit, options.objects, options.join_seconds)


if __name__ == "__main__":
    run_check(main)
