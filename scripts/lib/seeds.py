"""The `--seeds` option: ranges such as 0..300, without their end, and single seeds."""

import argparse


def parse_seeds(text: str) -> list[int]:
    seeds: set[int] = set()
    for part in text.split(","):
        first, dots, end = part.partition("..")
        if not (listed := range(int(first), int(end) if dots else int(first) + 1)):
            raise argparse.ArgumentTypeError(f"{part} contains no seed: the end is not included")
        seeds.update(listed)
    return sorted(seeds)
