"""The requests of one episode: a new bucket, then random requests for a few keys."""

from collections.abc import Callable, Iterator
from random import Random

import bucket_requests
import object_requests
import upload_requests
from exchange import Request
from scene import Scene

STEPS = 60
# With their weights.
GENERATORS: dict[Callable[[Scene], Iterator[Request]], int] = {
    object_requests.put: 16,
    object_requests.conditional_put: 4,
    object_requests.read: 20,
    object_requests.attributes: 2,
    object_requests.copy: 5,
    object_requests.delete: 7,
    object_requests.delete_several: 2,
    object_requests.tags: 4,
    object_requests.acl: 1,
    object_requests.lock: 1,
    object_requests.list_v1: 3,
    object_requests.list_v2: 4,
    object_requests.list_versions: 6,
    upload_requests.multipart: 2,
    bucket_requests.describe: 6,
    bucket_requests.configure: 1,
    bucket_requests.remove: 1,
    bucket_requests.unauthorized: 3,
    bucket_requests.invalid: 8,
}


def episode(random: Random, number: int, used: set[str]) -> Iterator[Request]:
    """Adds the name of each generator that it reaches to `used`."""
    scene = Scene(random, f"bucket-{number}", is_versioned=number % 3 != 0, has_lock=number % 6 == 1)
    yield from bucket_requests.create(scene)
    for generator in random.choices(list(GENERATORS), list(GENERATORS.values()), k=STEPS):
        used.add(generator.__name__)
        yield from generator(scene)
