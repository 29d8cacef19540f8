"""Stores a million S3 objects on three servers, then wipes each master in turn under load.

    scripts/check s3-replace-masters [--objects 1000000] [--join-seconds 180]

Exit 1 unless each replacement joins and gives the same listing, and no acknowledged write is lost.
"""

import argparse
import shutil
import time

import s3_bulk
from entry import run_check
from s3_deployment import Deployment
from s3_load import Load
from servers import say


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=1_000_000)
    parser.add_argument("--join-seconds", type=int, default=180, help="how long a master may take to join")
    options = parser.parse_args()
    with Deployment() as cluster:
        cluster.start()
        s3 = cluster.leader().s3
        s3_bulk.store(s3, "bulk", options.objects)
        before = s3_bulk.verify(s3, "bulk", options.objects)
        say(str(before))
        with Load([server.s3 for server in cluster.servers], "load") as load:
            # The first is wiped while it leads. Each later one gets its catalog from the previous replacement.
            cluster.make_leader(cluster.servers[0])
            for server in cluster.servers:
                load.wait_for_writes(50)
                server.kill9()
                shutil.rmtree(server.directory / "master")
                began = time.monotonic()
                server.launch()
                cluster.wait_until_whole(options.join_seconds)
                cluster.make_leader(server)
                seconds = time.monotonic() - began
                s3_bulk.verify(server.s3, "bulk", options.objects, before)
                megabytes = server.resident_bytes() >> 20
                say(f"{server.name} wiped: leads after {seconds:.1f} s, uses {megabytes} MiB, listing unchanged")
            load.wait_for_writes(50)
        load.verify()


if __name__ == "__main__":
    run_check(main)
