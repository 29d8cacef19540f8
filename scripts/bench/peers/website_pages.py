"""Pages on the website ports of dulse and Garage, beside anonymous GETs of the same objects on dulse's S3 port."""

import json
import os
from collections.abc import Callable, Mapping
from functools import partial

from clients import s3_connections
from measurement import TIMEOUT_S, Load, measure, send, wait_until_idle
from results import KIB, Case, Round
from schedule import Schedule
from store import BUCKET, Store
from systems import LOOPBACK, DulseStore, Garage

from launcher import reserve_port
from process import ScriptError

PAGE_CASE, ANONYMOUS_CASE = (Case(workload, 1, "GET", 16 * KIB) for workload in ("website", "anonymous"))
DIRECTORIES = [f"page-{number}/" for number in range(200)]
INDEX = "index.html"
WEBSITE = f"<WebsiteConfiguration><IndexDocument><Suffix>{INDEX}</Suffix></IndexDocument></WebsiteConfiguration>"


class Site(Store):
    """A store whose bucket is a public website."""

    def __init__(self, name: str, program: str, servers: int, s3: bool = True) -> None:
        super().__init__(name, program, servers, s3)
        self.website = f"{LOOPBACK}:{reserve_port()}"

    def prepare(self) -> None:
        super().prepare()
        self.put(BUCKET, WEBSITE.encode(), "website")
        for directory in DIRECTORIES:
            self.put(f"{BUCKET}/{directory}{INDEX}", os.urandom(PAGE_CASE.size_bytes))

    def put(self, path: str, body: bytes, query: str = "") -> None:
        status, _, text = self.client().call("PUT", path, body, {"content-type": "text/html"}, query)
        if status >= 300:
            raise ScriptError(f"PUT {path}?{query} returned status {status}: {text[:200]!r}")


class DulseSite(Site, DulseStore):
    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        return super().environment(extra) | {"DULSE_S3_WEBSITE": self.website}

    def prepare(self) -> None:
        super().prepare()
        objects = f"arn:aws:s3:::{BUCKET}/*"
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": objects}
        self.put(BUCKET, json.dumps({"Statement": statement}).encode(), "policy")


class GarageSite(Site, Garage):
    """Its websites are public without a policy, and its S3 port takes no anonymous requests."""

    def more_settings(self) -> str:
        return f'[s3_web]\nbind_addr = "{self.website}"\nroot_domain = ".localhost"\n'


def _read(store: Store, address: str, host: str, targets: list[str], seconds: float) -> Round:
    size_bytes = PAGE_CASE.size_bytes
    load = partial(Load, address, "GET", targets, size_bytes, s3_connections(size_bytes), host=host)
    send(load(TIMEOUT_S, once=True))
    wait_until_idle(store)
    return measure(store, load(seconds))


def compare_pages(schedule: Schedule) -> None:
    objects = [f"{BUCKET}/{directory}{INDEX}" for directory in DIRECTORIES]
    with schedule.deployed({"dulse": DulseSite, "garage": GarageSite}, [PAGE_CASE]) as stores:
        runs: dict[tuple[Store, Case], Callable[[float], Round]] = {}
        for store in stores:
            assert isinstance(store, Site)
            runs[store, PAGE_CASE] = partial(_read, store, store.website, f"{BUCKET}.localhost", DIRECTORIES)
            if isinstance(store, DulseSite):
                runs[store, ANONYMOUS_CASE] = partial(_read, store, store.s3_address, "", objects)
        schedule.alternate(runs)
