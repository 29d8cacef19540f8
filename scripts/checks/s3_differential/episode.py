"""The requests of one episode: a new bucket, then random requests for a few keys."""

from collections.abc import Callable, Iterator
from random import Random

import buckets
import objects
import uploads
from exchange import Request
from scene import Scene

STEPS = 60
# With their weights.
GENERATORS: dict[Callable[[Scene], Iterator[Request]], int] = {
    objects.put: 16,
    objects.conditional_put: 4,
    objects.read: 20,
    objects.attributes: 2,
    objects.copy: 5,
    objects.delete: 7,
    objects.delete_several: 2,
    objects.tags: 4,
    objects.acl: 1,
    objects.lock: 1,
    objects.list_v1: 3,
    objects.list_v2: 4,
    objects.list_versions: 6,
    uploads.multipart: 2,
    buckets.describe: 6,
    buckets.configure: 1,
    buckets.remove: 1,
    buckets.unauthorized: 3,
    buckets.invalid: 8,
}


def episode(random: Random, number: int, used: set[str]) -> Iterator[Request]:
    """Adds the name of each generator that it reaches to `used`."""
    scene = Scene(random, f"bucket-{number}", is_versioned=number % 3 != 0, has_lock=number % 6 == 1)
    yield from buckets.create(scene)
    for generator in random.choices(list(GENERATORS), list(GENERATORS.values()), k=STEPS):
        used.add(generator.__name__)
        yield from generator(scene)
