"""Compares the Reed-Solomon codec with klauspost/reedsolomon, which SeaweedFS and MinIO use.

    scripts/check codec

Prints gigabytes of input per CPU second on one thread, as the median of alternating runs. The peer is limited to AVX2
except in the gfni rows. Fails if the two compute different bytes, or if the peer contradicts the golden vectors.
Needs Go.
"""

import json
import os
import resource
import statistics
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
RUNS = 5
INPUT_BYTES = {"gfni": 8 << 30, "avx2": 4 << 30, "portable": 1 << 30}
WORKLOADS = [("encode", 1 << 20), ("reconstruct", 4096)]


def build() -> tuple[str, str]:
    command = ["cargo", "bench", "--locked", "-q", "-p", "dulse-shared-codec", "--bench", "throughput", "--no-run"]
    messages = subprocess.check_output([*command, "--message-format=json"], cwd=ROOT).splitlines()
    ours = next(path for line in messages if (path := json.loads(line).get("executable")))
    peer = str(Path(os.environ["CHECK_CACHE"]) / "peer")
    subprocess.run(["go", "build", "-o", peer, "."], cwd=HERE, check=True)
    return ours, peer


def timed(command: list[str]) -> tuple[float, bytes]:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    checksum = subprocess.check_output(command, env=os.environ | {"GOMAXPROCS": "1"}, timeout=120)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, checksum


def compare(programs: tuple[str, str], arguments: list[str], rounds: int) -> list[float]:
    """The CPU seconds of each program, less those of its start-up."""
    seconds: dict[str, list[float]] = {program: [] for program in programs}
    checksums = set()
    for program in programs * RUNS:
        total, checksum = timed([program, *arguments, str(rounds)])
        seconds[program].append(total - timed([program, *arguments, "0"])[0])
        checksums.add(checksum)
    if len(checksums) != 1:
        sys.exit(f"the codecs disagree on: {' '.join(arguments)}")
    return [statistics.median(runs) for runs in seconds.values()]


def main() -> None:
    programs = build()
    if subprocess.check_output([programs[1]]) not in (ROOT / "shared/codec/FORMAT.md").read_bytes():
        sys.exit("klauspost/reedsolomon contradicts the golden vectors in shared/codec/FORMAT.md")
    print("| Kernel | Code | Workload | dulse | klauspost | Ratio |\n|---|---|---|---|---|---|")
    for kernel in subprocess.check_output([programs[0]], text=True).split():
        for k, m in (4, 2), (10, 4):
            for operation, size in WORKLOADS:
                rounds = INPUT_BYTES[kernel] // (k * size)
                seconds = compare(programs, [kernel, operation, str(k), str(m), str(size)], rounds)
                ours, peer = (rounds * k * size / 1e9 / time for time in seconds)
                workload = f"{operation} {size >> 10} KiB"
                print(f"| {kernel} | {k}+{m} | {workload} | {ours:.1f} | {peer:.1f} | {ours / peer:.2f} |", flush=True)


if __name__ == "__main__":
    main()
