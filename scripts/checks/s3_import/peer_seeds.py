"""Imports seeded keys that are hard to list from another store, and compares the result with the record.

Writing and copying a page of keys is most of the cost. So seeds share a few buckets, each with almost a page of
filler. A seed adds its keys around the filler, so that the page ends among them or in it, and removes them at its end.
"""

import itertools
import json
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple

from peer_record import NULL, PART_BYTES, RecordedBucket
from peer_stores import PEERS, Peer

from dulse_process import Dulse
from expectations import Expectations
from seeds import Violation
from servers import say

# Their order as the names of directories differs from their order in keys.
NAMES = ("a", "a", "a", "a-b", "a-b", "a.b", "a b", "a!", "a-b.c", "a0", "a+é", "A", "z")
# Written before versioning is enabled, so that seeds add versions to a null version.
OLD_KEYS = ("a", "a-b/a", "a.b")
# Without a limit, an import that always failed would pass.
MAX_FAILED_SHARE = 0.1
# So many seeds always include one whose versions SeaweedFS does not all list.
SEEDS_WITH_SKIP = 9
# --verify reads the filler too.
VERIFY_INTERVAL = 47
PROGRESS_INTERVAL = 10
MAX_SHOWN_DIFFERENCES = 5
FAILED, SKIPPED = "with an exit code other than 0", "in which the source's listing of versions skipped some"


class Layout(NamedTuple):
    # The directory of all keys, and the format of the filler's keys in it.
    root: str
    filler: str
    is_versioned: bool
    # By default ten less than a page.
    filler_versions: int = 990


KEY_LAYOUTS = (("", "a/{:04}"), ("", "a-b/{:04}"), ("", "a-{:04}"), ("a.b/a/", "a/a/{:04}"))
UNVERSIONED = [Layout(*keys, is_versioned=False) for keys in KEY_LAYOUTS]
VERSIONED = [Layout(*keys, is_versioned=True) for keys in KEY_LAYOUTS]
# Its filler is the history of one key, which with its null version is exactly a page.
VERSIONED.append(Layout("", "a", is_versioned=True, filler_versions=999))


class Trials:
    def __init__(self, source: Peer, dulse: Dulse) -> None:
        self.source, self.dulse = source, dulse
        self.layouts = VERSIONED + UNVERSIONED if source.HAS_VERSIONS else UNVERSIONED
        self.buckets: dict[Layout, RecordedBucket] = {}
        self.counts = Counter[str]()

    def play(self, seed: int) -> None:
        random, layout = Random(seed), self.layouts[seed % len(self.layouts)]
        # A seed that fails does not return its bucket.
        bucket = self.buckets.pop(layout, None) or self._filled(f"seed-{seed}", layout)
        filler = set(bucket.versions())
        keys = [_random_key(random, layout) + self.source.KEY_SUFFIX for _ in range(random.randint(8, 24))]
        # A null version of the filler could not be brought back.
        keys = [key for key in keys if layout.is_versioned or (key, NULL) not in filler]
        _write(random, bucket, keys)
        large = random.randbytes(PART_BYTES + random.randrange(1, 1 << 20))
        bucket.put(f"{layout.root}large", large, keeps_parts=self.source.TELLS_PARTS)
        self.counts[SKIPPED] += self.source.SKIPS_VERSIONS and bucket.count_unlisted() > 0
        self._import(bucket)

        added = [version for version in bucket.versions() if version not in filler]
        for key, version_id in random.sample(added, len(added) // 4):
            if not (self.source.SKIPS_MARKERS and bucket.histories[key][-1].id == version_id):
                bucket.delete_version(key, version_id)
        _write(random, bucket, keys)
        self._import(bucket, *(["--verify"] if seed % VERIFY_INTERVAL == 0 else []))

        # The next seed's first import deletes the copies.
        for key, version_id in sorted(set(bucket.versions()) - filler, reverse=True):
            bucket.delete_version(key, version_id)
        self.buckets[layout] = bucket

    def _filled(self, name: str, layout: Layout) -> RecordedBucket:
        bucket = RecordedBucket(self.source.s3, self.source.boto, name)
        if layout.is_versioned:
            for key in OLD_KEYS:
                bucket.put(layout.root + key + self.source.KEY_SUFFIX, b"old")
            bucket.enable_versioning()
        for number in range(layout.filler_versions):
            bucket.put_filler(layout.root + layout.filler.format(number) + self.source.KEY_SUFFIX)
        return bucket

    def _import(self, bucket: RecordedBucket, *flags: str) -> None:
        source = [self.source.url, bucket.name, *self.source.key_flags("source-")]
        done = self.dulse.admin.attempt("s3", "import", *source, "--json", "--delete", *flags)
        command = " ".join(["import --delete", *flags])
        if done.returncode:
            raise Violation(FAILED, f"{command}: {done.stdout[:1500]}{done.stderr[-500:]}")
        if differences := list(itertools.islice(bucket.differences(self.dulse.s3), MAX_SHOWN_DIFFERENCES)):
            raise Violation("that differ from the record", "\n  ".join([f"{command} exited with 0", *differences]))
        counts = json.loads(done.stdout.splitlines()[-1])
        usual = [self.source.USUAL_WARNING, None if self.source.TELLS_PARTS else "other part boundaries"]
        if counts["warnings"] != sum(done.stdout.count(text) for text in usual if text):
            raise Violation("with a needless warning", f"{command}: {done.stdout[:1500]}")
        self.counts.update({f"versions {work}": counts[work] for work in ("copied", "deleted", "verified")})


def _random_key(random: Random, layout: Layout) -> str:
    beside_filler = layout.filler.rpartition("/")[0].split("/") if random.random() < 0.3 else []
    names = [*filter(None, beside_filler), *random.choices(NAMES, k=random.choice((1, 2, 2, 3)))]
    return layout.root + "/".join(names)


def _write(random: Random, bucket: RecordedBucket, keys: Sequence[str]) -> None:
    """Some keys get several versions, and some end up deleted."""
    for key in random.choices(keys, k=2 * len(keys)):
        if bucket.histories[key] and random.random() < 0.4:
            bucket.delete(key)
        else:
            bucket.put(key, random.randbytes(8))


def import_seeds(scratch: Path, name: str, program: str, seeds: Sequence[int], expect: Expectations) -> None:
    with PEERS[name](scratch / name, program) as source, Dulse(scratch / f"from-{name}") as dulse:
        trials = Trials(source, dulse)
        for played, seed in enumerate(seeds):
            if played and played % PROGRESS_INTERVAL == 0:
                say(f"{name}: {played} seeds played")
            try:
                trials.play(seed)
                expect.met += 1
            except Violation as violation:
                trials.counts[violation.kind] += 1
                text = f"seed {seed}: {violation}\n  replay: scripts/check s3-import {name} --seeds {seed}"
                if violation.kind == FAILED:
                    print(text)
                else:
                    expect.fail(text)
    counts = trials.counts
    print(f"{name}: {len(seeds)} seeds, {counts[FAILED]} {FAILED}", end="")
    print("".join(f"; {count} {kind}" for kind, count in sorted(counts.items()) if count and kind != FAILED))
    expect.equal(f"{name}: most seeds exit with 0", counts[FAILED] <= MAX_FAILED_SHARE * len(seeds), True)
    if source.SKIPS_VERSIONS and len(seeds) >= SEEDS_WITH_SKIP:
        expect.equal(f"{name}: some seed is hard to list", counts[SKIPPED] > 0, True)
