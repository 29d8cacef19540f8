"""Needles that one client overwrites and deletes, and what the scenarios of `disk-faults` count about them.

A body follows from fid, version and length, so that whatever is read names the write it comes from.
"""

import hashlib
import random
import threading

from file_ledger import File


class Needle(File):
    versions = 0

    @property
    def key(self):
        return int(self.name.split(",")[1][:-8], 16)

    def next_body(self, length):
        """A short one is only noise; a longer one begins with its name."""
        self.versions += 1
        name = f"{self.name} version {self.versions} of {length} bytes\n".encode()
        noise = hashlib.shake_128(name).digest(length)
        return noise if length <= 2 * len(name) else name + noise[len(name) :]


class Sample:
    """Needles of earlier rounds: as many as the limit, each as likely as any other."""

    def __init__(self, limit, rng):
        self.limit = limit
        self.rng = rng
        self.needles = []

    def add(self, needles):
        self.needles += needles
        if len(self.needles) > self.limit:
            self.needles = self.rng.sample(self.needles, self.limit)

    def take(self, count):
        """Some, which are no longer in it."""
        self.rng.shuffle(self.needles)
        taken, self.needles = self.needles[:count], self.needles[count:]
        return taken


class Tally:
    """Counts and findings, by many threads."""

    def __init__(self):
        self.lock = threading.Lock()
        self.counts = {}
        self.findings = []

    def count(self, name, by=1):
        with self.lock:
            self.counts[name] = self.counts.get(name, 0) + by

    def find(self, text):
        with self.lock:
            self.findings.append(text)

    def __getitem__(self, name):
        return self.counts.get(name, 0)

    def add(self, other):
        """What another counted and found as well."""
        for name, count in other.counts.items():
            self.count(name, count)
        self.findings += other.findings


def random_length(rng):
    """1 B to 100 kB: nine in ten around 1 kB, the others anywhere between by magnitude."""
    if rng.random() < 0.9:
        return rng.randint(700, 1400)
    return int(10 ** rng.uniform(0, 5))


def large_length(rng):
    """Around 1 MiB, or one time in four 2 to 6 MiB."""
    return rng.randint(1_000_000, 1_200_000) if rng.random() < 0.75 else rng.randint(2 << 20, 6 << 20)


def rng_of(*names):
    """A generator of its own for each use, from the seed and what it is for."""
    return random.Random(" ".join(str(name) for name in names))
