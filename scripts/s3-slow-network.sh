#!/usr/bin/env bash
# Three servers with default flags on slow networks. Exit 1 unless S3 works at a round trip of 100 ms, through a
# failover too, and a follower that missed writes or was wiped catches up over 100 Mbit/s.
#
#   scripts/s3-slow-network.sh [--only latency|catch-up] [--rtt-ms 100] [--seconds 20]
#                              [--mbit 100] [--objects 100000] [--join-seconds 120]
#
# For root on Linux, with iproute2 and /dev/net/tun. DULSE names the binary, otherwise it is built.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib/programs.sh
find_dulse
PYTHONPATH=scripts/lib python3 scripts/checks/s3_slow_network.py "$@"
