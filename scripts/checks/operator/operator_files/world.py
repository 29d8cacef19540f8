"""What the steps of a history of files share: the cluster, its clocks, and the user's knowledge."""

import base64
import hmac
import json
import math
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from operator_claims import status_of
from operator_nodes import Flags, Node
from operator_site import Outcome, Site

from launcher import run, wait_until
from process import ScriptError
from seeds import Violation

from .clocks import Clocks
from .model import Knowledge

FID = re.compile(r"\b\d+,[0-9a-f]{10,}\b")
COLLECTIONS = ("", "photos")
# Memory is taken only for what is stored.
DISK_BYTES = 1 << 30
RESERVE_BYTES = 8 << 20
# For a request or a command, and for the cluster's recovery.
LIMIT_S = 120
# During a fault the user gives up sooner, and the outcome is unknown.
FAULT_LIMIT_S = 4


@dataclass
class World:
    site: Site
    clocks: Clocks
    # The kinds of upload and the TTLs that this history uses.
    traits: set[str]
    # The flags that the master and the volume servers have in common.
    flags: Flags
    replicas: int
    known: Knowledge = field(default_factory=Knowledge)
    has_fault: bool = False
    # With a read key, only the default collection is public.
    read_key: str = ""

    @property
    def master(self) -> str:
        return self.site.masters()[0].master_address

    @property
    def has_write_key(self) -> bool:
        return "jwt-signing-key-file" in self.flags

    @property
    def limit_s(self) -> float:
        return FAULT_LIMIT_S if self.has_fault else LIMIT_S

    def read_token(self, **claims: str) -> str:
        """Signs as an application would."""
        if not self.read_key:
            return ""
        parts = [b'{"alg":"HS256"}', json.dumps({**claims, "exp": int(self.clocks.now()) + 86_400}).encode()]
        signed = b".".join(base64.urlsafe_b64encode(part).rstrip(b"=") for part in parts)
        signature = base64.urlsafe_b64encode(hmac.digest(self.read_key.encode(), signed, "sha256")).rstrip(b"=")
        return f"{signed.decode()}.{signature.decode()}"

    def dulse(self, *words: str) -> Outcome:
        outcome = self.site.dulse(*words, limit_s=self.limit_s)
        self.site.note(f"dulse {' '.join(words)}: exit code {outcome.code}")
        if outcome.code not in (0, 1) and not (outcome.code is None and self.has_fault):
            raise Violation("command-breaks-down", outcome.output)
        return outcome

    def add_volume_server(self) -> Node:
        """Launches it on a disk of its own."""
        node = self.site.add_volume_server()
        node.reconfigure(self.flags | self.clocks.variables_for(node.name))
        node.reconfigure({"min-free-space": str(RESERVE_BYTES), "max-volumes": "100"})
        node.directory.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", node.directory)
        node.launch()
        return node

    def discard(self, node: Node) -> None:
        self.known.is_shaken = True
        node.halt(is_orderly=False)
        run("umount", node.directory)
        self.site.discard(node)

    def await_health(self) -> None:
        def is_healthy() -> bool:
            status = status_of(self.master)
            if status and not status.is_healthy:
                raise ScriptError("; ".join(map(str, status.findings)))
            return bool(status and {node.volume_address for node in self.site.volume_servers()} <= {*status.connected})

        wait_until("the cluster is healthy", is_healthy, LIMIT_S)

    @contextmanager
    def fault(self) -> Iterator[None]:
        """The body must remove the fault at its end."""
        with self.disturbance():
            self.has_fault = self.known.is_shaken = True
            yield
            self.has_fault = False
            self.await_health()

    @contextmanager
    def disturbance(self) -> Iterator[None]:
        """For anything after which an undelete of earlier files may refuse."""
        was_calm = self.known.calm_since < math.inf
        self.known.calm_since = math.inf
        yield
        if was_calm:
            self.known.calm_since = self.clocks.now()

    def disks(self) -> list[Path]:
        return [node.directory for node in self.site.nodes]


# Returns False if there is nothing to apply it to.
Step = Callable[[World, Random], bool]


def rows_of(outcome: Outcome) -> list[Any]:
    """The lines of `--json` that are about one file."""
    rows = [json.loads(line) for line in outcome.output.splitlines() if line.startswith("{")]
    return [row for row in rows if "fid" in row]
