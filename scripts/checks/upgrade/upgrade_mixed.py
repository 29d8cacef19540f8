"""The upgrade of a cluster with every role and S3 feature, whose volumes invite moves."""

import hashlib
import os
import signal
import time
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

from upgrade_procedure import Upgrade
from upgrade_watchers import Placements

import s3_bulk
from dulse_process import Dulse
from file_ledger import FidApi
from launcher import wait_until
from process import ScriptError
from s3_deployment import Deployment
from s3_load import Load
from s3_sample import Response, Sample, call
from servers import get_json, say

# Short, so that the new collector runs beside old gateways and before the final check.
GC_GRACE_S = 5
# An old server that is admitted at all has joined by then.
JOIN_S = 5
# Volumes with one replica in collections whose default is two, as a server that grew into a cluster has them.
SINGLE_REPLICA_QUERIES = ("replication=000", "replication=000&collection=s3", "replication=000&collection=single")


def level_of_new_cluster(directory: Path) -> int:
    """The highest feature level of the binary under test."""
    with Dulse(directory) as server:
        return int(get_json(server.master, "/cluster/health")["feature_level"])


def add_volume_server(cluster: Deployment, label: str) -> None:
    host = cluster.add("volume", label)
    host.launch()
    cluster.wait_until_joined(host)


def encode_volumes(cluster: Deployment) -> None:
    """Codes every volume that holds data."""
    view = get_json(cluster.leader().master, "/ui/status.json")
    cluster.admin("volume", "encode", *(str(volume["id"]) for volume in view["volumes"] if volume["live_needles"]))


def content(response: Response) -> Response:
    """Without what differs between releases: the namespace, the order of unlike elements, and the paging markers."""
    if not response.body.startswith("<?xml"):
        return response

    def flatten(element: ElementTree.Element) -> str:
        kept = (child for child in element if not child.tag.endswith(("IdMarker", "NextKeyMarker")))
        children = "".join(map(flatten, sorted(kept, key=lambda child: child.tag)))
        return f"({element.tag.rpartition('}')[2]} {element.attrib} {element.text!r} {children})"

    return replace(response, body=flatten(ElementTree.fromstring(response.body)))


def compare(host: Dulse, sample: Sample, expected: list[Response]) -> None:
    found = wait_until(f"{host.name} serves the sample", lambda: sample.responses(host.s3))
    for before, after in zip(expected, found, strict=True):
        if content(before) != content(after):
            raise ScriptError(f"at {host.name}: expected {before}, found {after}")


def require_finalize_refused(cluster: Deployment) -> None:
    try:
        cluster.admin("cluster", "finalize-upgrade")
    except ScriptError as error:
        say(f"refused while a server is old: {error}")
    else:
        raise ScriptError("finalize-upgrade succeeded while a server ran the old binary")


def require_gateway_refused(cluster: Deployment, gateway: Dulse) -> None:
    """The status must name it. It may neither serve a request nor claim that an object is absent."""
    naming = f"{gateway.s3.address} runs an earlier release"
    wait_until("the status names the old gateway", lambda: naming in cluster.admin.attempt("status").stdout)
    for method in ("GET", "PUT", "DELETE"):
        status, _, body = gateway.s3.call(method, "plain/old/described")
        if status < 400 or status == 404:
            raise ScriptError(f"an old gateway returned {status} to a {method} after the upgrade")
    say(f"old gateway refused: {status} {body.decode()}")
    gateway.kill9()


def require_servers_refused(cluster: Deployment, old: str) -> None:
    newcomer = cluster.add("volume", "old-volume")
    newcomer.binary = old
    newcomer.launch()
    time.sleep(JOIN_S)
    if cluster.has_joined(newcomer):
        raise ScriptError("an old volume server joined after the upgrade")
    say(f"old volume server refused: {newcomer.log_tail(1).strip()}")
    newcomer.kill9()

    server = cluster.servers[0]
    with cluster.stopped(server):
        server.binary = old
        server.launch()
        wait_until("the old binary refuses an upgraded directory", lambda: server.exit_code, 30)
        say(f"downgrade refused: {server.log_tail(1).strip()}")
        server.binary = cluster.binary
        server.launch()


def finish_sample(cluster: Deployment, sample: Sample) -> None:
    """Locks of the old binary hold, and its open upload can be completed."""
    s3 = cluster.servers[0].s3
    for version in sample.locked:
        path, _, query = version.partition("?")
        if (status := s3.call("DELETE", path, query=query)[0]) != 403:
            raise ScriptError(f"DELETE of the locked {version} returned {status}")
    for upload in sample.uploads:
        call(s3, "POST", upload.target, upload.completion)
        if hashlib.sha256(s3.call("GET", upload.target.partition("?")[0])[2]).hexdigest() != upload.sha256:
            raise ScriptError(f"{upload.target} has the wrong content after its completion")


class MixedUpgrade(Upgrade):
    # The shards of a server that restarts are not to be rebuilt elsewhere.
    SERVER_FLAGS = ()

    def start(self) -> None:
        cluster = self.cluster
        cluster.start()
        old_level = get_json(cluster.leader().master, "/cluster/health")["feature_level"]
        self.raises_level = level_of_new_cluster(cluster.directory / "new") > old_level
        for label in ("v1", "v2"):
            add_volume_server(cluster, label)
        self.gateway, self.forgotten = cluster.add("s3", "gateway"), cluster.add("s3", "forgotten-gateway")
        for host in (self.gateway, self.forgotten):
            host.launch()
            host.wait_for_s3()
        self._fill()
        add_volume_server(cluster, "v3")
        self.placements = Placements(cluster)
        self.placements.verify("before the upgrade")

    def _fill(self) -> None:
        self.store_files(self.fid_api, FidApi(self.fid_api.masters, "collection=photos"))
        self.sample = Sample(self.gateway.s3)
        self.sample.write("old")
        self.sample.change("old")
        self.expected = self.sample.responses(self.gateway.s3)
        encode_volumes(self.cluster)
        self.store_files(self.fid_api, *(FidApi(self.fid_api.masters, query) for query in SINGLE_REPLICA_QUERIES))
        # One log entry for each object: 5,000 of them make the old binary take a snapshot.
        s3_bulk.store(self.cluster.leader().s3, "bulk", self.options.objects, concurrency=1)
        self.listing = s3_bulk.verify(self.gateway.s3, "bulk", self.options.objects)

    def start_loads(self, running: ExitStack) -> None:
        super().start_loads(running)
        gateways = [host.s3 for host in (*self.cluster.servers, self.gateway)]
        self.gateway_load = running.enter_context(Load(gateways, "load"))

    def wait_for_progress(self) -> None:
        super().wait_for_progress()
        self.gateway_load.wait_for_writes(self.options.requests)

    def upgraded_hosts(self) -> list[Dulse]:
        return [*self.volume_hosts(), self.gateway]

    def upgrade(self, host: Dulse) -> None:
        cluster = self.cluster
        cluster.binary = self.new
        if self.raises_level and host in (cluster.servers[-1], self.volume_hosts()[-1]):
            require_finalize_refused(cluster)
        host.settings["DULSE_S3_GC_GRACE"] = f"{GC_GRACE_S}s"
        super().upgrade(host)
        # While versions are mixed, old and new masters both lead, hand over to each other and elect each other.
        for leader in (cluster.servers[-1], cluster.servers[0]):
            cluster.make_leader(leader)
            self.wait_for_progress()
            if host in cluster.servers[:-1]:
                cluster.force_election()
                self.wait_for_progress()
        compare(self.gateway if host.role == "volume" else host, self.sample, self.expected)

    def finalize(self) -> None:
        compare(self.forgotten, self.sample, self.expected)
        if self.raises_level:
            require_finalize_refused(self.cluster)
        # Only a gateway that is silent can be overlooked.
        os.kill(self.forgotten.pid, signal.SIGSTOP)
        try:
            super().finalize()
        finally:
            os.kill(self.forgotten.pid, signal.SIGCONT)
        if self.raises_level:
            require_gateway_refused(self.cluster, self.forgotten)
        self.wait_for_progress()
        self.watch()
        if self.raises_level:
            require_servers_refused(self.cluster, self.cluster.first_binary)
        else:
            compare(self.forgotten, self.sample, self.expected)

    def try_rollback(self) -> None:
        """A released level is frozen, so the old binary must read all that the new one has written at it."""
        server = self.cluster.servers[0]
        for name, binary in (("rollback", self.cluster.first_binary), ("second upgrade", self.new)):
            self.begin(f"with the {name} of {server.name}")
            server.binary = binary
            self.restart(server)
            self.cluster.make_leader(server)
            compare(server, self.sample, self.expected)
            s3_bulk.verify(server.s3, "bulk", self.options.objects, self.listing)

    def verify_placement(self) -> None:
        super().verify_placement()
        self.placements.verify(self.disks.step)

    def verify_data(self) -> None:
        time.sleep(2 * GC_GRACE_S)
        for server in self.cluster.servers:
            self.cluster.make_leader(server)
            compare(self.gateway, self.sample, self.expected)
            s3_bulk.verify(server.s3, "bulk", self.options.objects, self.listing)
        say(f"{self.options.objects} objects and {len(self.expected)} sample responses are unchanged on every master")
        self.gateway_load.verify()
        super().verify_data()
        self.verify_placement()
        say(self.placements.summary())
        finish_sample(self.cluster, self.sample)
        say(self.cluster.admin("s3", "check")[-500:])
