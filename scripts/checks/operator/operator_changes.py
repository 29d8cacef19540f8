"""A client that overwrites and deletes its own files and objects, and reads each change back through another server."""

import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Protocol

from operator_ledger import FILE_BYTES, File, Response
from operator_nodes import Node
from operator_site import Site
from operator_traffic import OTHER_BYTES, RequestFailed, Traffic, call_fid, call_s3, require_status

from background import Background

PAUSE_S = 0.25
S3_SHARE = 0.2
DELETE_SHARE = 0.4


@dataclass
class Item:
    # A fid, or a key.
    name: str
    content: bytes

    @property
    def volume(self) -> int | None:
        """None for an object."""
        volume, comma, _ = self.name.partition(",")
        return int(volume) if comma else None


class Store(Protocol):
    """Each method sends one request, and raises RequestFailed unless it succeeds."""

    label: str

    def servers(self) -> list[Node]: ...

    def create(self, content: bytes) -> str | None:
        """Returns the name, or None if the request has failed."""

    def overwrite(self, server: Node, item: Item) -> None: ...

    def delete(self, server: Node, item: Item) -> None: ...

    def read(self, server: Node, name: str) -> Response:
        """Returns any response."""


class Fids:
    label = "by fid"

    def __init__(self, site: Site, traffic: Traffic) -> None:
        self.site = site
        self.traffic = traffic

    def servers(self) -> list[Node]:
        return list(filter(self.traffic.is_up, self.site.volume_servers()))

    def create(self, content: bytes) -> str | None:
        fids: list[str] = []
        master = self.site.masters()[0]

        def submit() -> None:
            response = require_status(call_fid(master.master_address, "POST", "submit", content), 201)
            fids.append(json.loads(response.body)["fid"])

        self.traffic.begin("/submit", master, submit, stores_data=True).result()
        return fids[0] if fids else None

    def overwrite(self, server: Node, item: Item) -> None:
        require_status(call_fid(server.volume_address, "POST", item.name, item.content), 201)

    def delete(self, server: Node, item: Item) -> None:
        require_status(call_fid(server.volume_address, "DELETE", item.name), 202)

    def read(self, server: Node, name: str) -> Response:
        return call_fid(server.volume_address, "GET", name)


class Objects:
    label = "by S3"

    def __init__(self, traffic: Traffic) -> None:
        self.traffic = traffic

    def servers(self) -> list[Node]:
        return self.traffic.gateways()

    def create(self, content: bytes) -> str | None:
        item = Item(os.urandom(8).hex(), content)
        gateway = self.servers()[0]
        request = self.traffic.begin("S3 PUT", gateway, partial(self.overwrite, gateway, item), stores_data=True)
        return None if request.result().failure else item.name

    def overwrite(self, server: Node, item: Item) -> None:
        require_status(call_s3(server, "PUT", item.name, iter([item.content]), len(item.content)), 200)

    def delete(self, server: Node, item: Item) -> None:
        require_status(call_s3(server, "DELETE", item.name), 204)

    def read(self, server: Node, name: str) -> Response:
        return call_s3(server, "GET", name)


class Changes(Background):
    """Runs while the context is open. `traffic` records its requests. An item is dropped once a change of it fails."""

    def __init__(self, site: Site, traffic: Traffic, is_moving: Callable[[int], bool]) -> None:
        super().__init__(PAUSE_S, self._change_one)
        self.site = site
        self.traffic = traffic
        self.is_moving = is_moving
        self._random = Random(f"{site.seed} changes")
        self._fids = Fids(site, traffic)
        self._objects = Objects(traffic)
        self._items: dict[Store, list[Item]] = {self._fids: [], self._objects: []}
        self._deleted: list[tuple[Store, str]] = []

    def add_file(self) -> None:
        """Call before the context is opened."""
        self._create(self._fids)

    def read_all(self) -> None:
        """Call after the context is closed. The files that remain are entered in the ledger."""
        for store, items in self._items.items():
            for item in items:
                self._verify(store, item.name, item.content)
        for store, name in self._deleted:
            self._verify(store, name, None)
        replicas = self.site.promised_replicas
        self.site.ledger.files += [File(item.name, item.content, replicas) for item in self._items[self._fids]]

    def _create(self, store: Store) -> None:
        content = os.urandom(FILE_BYTES)
        if name := store.create(content):
            self._items[store].append(Item(name, content))

    def _change_one(self) -> None:
        store = self._objects if self._random.random() < S3_SHARE else self._fids
        items = self._items[store]
        if not items:
            self._create(store)
            return
        moving = [item for item in items if item.volume and self.is_moving(item.volume)]
        self.site.counts["changes of a moving volume"] += bool(moving)
        item = self._random.choice(moving or items)
        items.remove(item)
        self.site.log("changes.log", f"{item.name}{' (moving)' * bool(moving)}")
        # New files may all go to one volume, so each keeps its last file.
        is_last = item.volume and all(other.volume != item.volume for other in items)
        if self._random.random() < DELETE_SHARE and not is_last:
            if self._send(store, "delete", partial(store.delete, item=item)):
                self._deleted.append((store, item.name))
                self._verify(store, item.name, None)
            self._create(store)
        else:
            item.content = os.urandom(FILE_BYTES)
            if self._send(store, "overwrite", partial(store.overwrite, item=item)):
                items.append(item)
                self._verify(store, item.name, item.content)

    def _verify(self, store: Store, name: str, content: bytes | None) -> None:
        def read(server: Node) -> None:
            response = store.read(server, name)
            if response.status == 200 and response.body != content:
                raise RequestFailed(f"{OTHER_BYTES} for {name}, which was {'changed' if content else 'deleted'}")
            require_status(response, 200 if content else 404)

        self._send(store, "read", read)

    def _send(self, store: Store, verb: str, call: Callable[[Node], None]) -> bool:
        """Returns whether the request has succeeded."""
        server = self._random.choice(store.servers())
        request = self.traffic.begin(f"{verb} {store.label}", server, partial(call, server), stores_data=verb != "read")
        return request.result().failure is None
