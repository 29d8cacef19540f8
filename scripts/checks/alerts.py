"""Makes each alert of scripts/deploy/alerts.yml fire in a real Prometheus, and go away again.

    scripts/check alerts [--dir DIR]

Prints how long both took. Exit 1 if an alert does not fire or does not go away, or if a drain raises one.
Needs `prometheus` and openssl.

Three masters and three volume servers are scraped every second. What is broken in them is really broken:
processes are killed, bytes of a volume file are changed. Prometheus loads the rules as they are, but for
the times in them, which are cut to seconds.
"""

import argparse
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "lib"))

from cluster import Cluster  # noqa: E402
from dulse_process import Dulse  # noqa: E402
from launcher import Process, reserve_port  # noqa: E402
from process import ScriptError  # noqa: E402
from servers import get_json, request  # noqa: E402

RULES = os.path.join(HERE, "..", "deploy", "alerts.yml")
# Instead of the minutes for which something has to last, and over which requests are counted.
SHORT = ((r"\bfor: \w+", "for: 1s"), (r"\[\w+\]", "[5s]"))
CONFIG = """
global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}
rule_files: [{rules}]
scrape_configs:
  - job_name: dulse
    static_configs: [{{targets: {targets}}}]
"""
LIMIT_S = 60
# Of a gateway that runs only for the alerts about events.
GATEWAY_PORT = reserve_port()
HEADERS = {"Content-Type": "application/octet-stream"}


class Prometheus(Process):
    """Prometheus on a port and in a directory of its own."""

    def __init__(self, directory, targets):
        os.makedirs(directory)
        super().__init__(Path(f"{directory}.log"))
        self.address = f"127.0.0.1:{reserve_port()}"
        config, rules = os.path.join(directory, "prometheus.yml"), os.path.join(directory, "alerts.yml")
        with open(RULES, encoding="utf-8") as file:
            text = file.read()
        self.rules = re.findall(r"- alert: (\w+)", text)
        for long, short in SHORT:
            text = re.sub(long, short, text)
        with open(rules, "w", encoding="utf-8") as file:
            file.write(text)
        with open(config, "w", encoding="utf-8") as file:
            file.write(CONFIG.format(rules=rules, targets=json.dumps(targets)))
        self.command = ["prometheus", f"--config.file={config}", f"--web.listen-address={self.address}",
                        f"--storage.tsdb.path={os.path.join(directory, 'data')}", "--log.level=warn"]

    def alerts(self, *states):
        """The alerts that are in one of these states: `pending`, `firing`."""
        self.require_running()
        alerts = get_json(self.address, "/api/v1/alerts", timeout=5)["data"]["alerts"]
        return {alert["labels"]["alertname"] for alert in alerts if alert["state"] in states}

    def scrapes_all(self):
        try:
            targets = get_json(self.address, "/api/v1/targets", timeout=5)["data"]["activeTargets"]
        except (OSError, HTTPException, ScriptError):
            return False
        return all(target["health"] == "up" for target in targets if f":{GATEWAY_PORT}/" not in target["scrapeUrl"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", default=os.environ.get("SCRATCH", "."), help="where data is kept meanwhile")
    scratch = os.path.join(parser.parse_args().dir, f"alerts-{os.getpid()}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    cluster = Cluster(os.environ["DULSE"], scratch)
    for master in cluster.masters:
        # Copies that were made elsewhere would not be missing for long.
        master.command.append("--repair-delay=1h")
    for server in cluster.volume_servers:
        server.command.append("--min-free-space=10MB")
    nodes = (*cluster.masters, *cluster.volume_servers)
    prometheus = Prometheus(os.path.join(scratch, "prometheus"),
                            [*(node.address for node in nodes), f"127.0.0.1:{GATEWAY_PORT}"])
    try:
        cluster.start()
        prometheus.start()
        cluster.wait_until("prometheus scrapes all servers", prometheus.scrapes_all)
        play(cluster, prometheus)
    finally:
        cluster.kill_all()
        prometheus.kill9()
        shutil.rmtree(scratch, ignore_errors=True)


def play(cluster, prometheus):
    drain_quietly(cluster, prometheus)
    caused = []
    for cause, broken, alerts in (
        ("a master is killed", a_master_killed, ["DulseMasterGone"]),
        ("two of three masters are killed", two_masters_killed, ["DulseCannotWrite"]),
        ("a volume server is killed", a_server_killed, ["DulseVolumeServerGone", "DulseCopiesMissing"]),
        ("both servers of a volume are killed", both_servers_killed, ["DulseVolumesUnavailable"]),
        ("a disk has less room than is to stay free", disk_low, ["DulseDiskLow"]),
        ("a certificate has one day left", certificate_expiring, ["DulseCertificateExpiring"]),
        ("a mirror stops", mirror_stopped, ["DulseMirrorLate", "DulseNeedsOperator"]),
        ("the queue of a paused target overflows", queue_full,
         ["DulseEventsLate", "DulseEventsDropped", "DulseReplicationBehind"]),
        ("a byte of the only copy of a file changes", byte_changed, ["DulseDataDamaged", "DulseRequestsFail"]),
    ):
        # A server that these causes have stopped three times counts as flapping for a minute.
        cluster.wait_until("no alert is left", lambda: not prometheus.alerts("pending", "firing"), 2 * LIMIT_S)
        with broken(cluster):
            fired = times(cluster, f"{cause}: {alerts} fire", alerts, lambda: prometheus.alerts("firing"))
        gone = times(cluster, f"{cause}, then mended: {alerts} are gone", alerts,
                     lambda: set(alerts) - prometheus.alerts("pending", "firing"))
        for alert in alerts:
            print(f"{alert:<24} {fired[alert]:4.1f} s after {cause}; gone {gone[alert]:4.1f} s after that is mended",
                  flush=True)
        caused += alerts
    if sorted(caused) != sorted(prometheus.rules):
        raise ScriptError(f"caused were {sorted(caused)}, but there are {sorted(prometheus.rules)}")


def drain_quietly(cluster: Cluster, prometheus: Prometheus) -> None:
    """Drains a server with data, and then takes it back. No alert may even be pending meanwhile."""
    server = holders(cluster, upload(cluster, "001"))[0]
    # An evaluation that began before the first scrape finds no leader, and may not have ended yet.
    time.sleep(2)
    cluster.wait_until("no alert is left", lambda: not prometheus.alerts("pending", "firing"))
    command = [os.environ["DULSE"], "cluster", "drain", server.address, f"--master={cluster.peers}"]
    raised: set[str] = set()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as drain:
        def has_ended() -> bool:
            raised.update(prometheus.alerts("pending", "firing"))
            return drain.poll() is not None

        try:
            cluster.wait_until("the drain ends", has_ended, LIMIT_S)
        finally:
            drain.kill()
    if drain.returncode != 0 or raised:
        raise ScriptError(f"a drain ended with {drain.returncode}, and raised {sorted(raised)}")
    subprocess.run([*command, "--cancel"], check=True, capture_output=True)
    print("a drain raises no alert", flush=True)


def times(cluster, what, alerts, probe):
    """After how many seconds `probe` first had each of the alerts."""
    begin, seen = time.monotonic(), {}

    def look():
        for alert in probe():
            seen.setdefault(alert, time.monotonic() - begin)
        return seen.keys() >= set(alerts)

    cluster.wait_until(what, look, LIMIT_S)
    return seen


@contextmanager
def killed(nodes):
    for node in nodes:
        node.kill9()
    yield
    for node in nodes:
        node.launch()


def a_master_killed(cluster):
    leader = cluster.wait_for_leader()
    return killed([next(master for master in cluster.masters if master is not leader)])


def two_masters_killed(cluster):
    """The one that is left led, and has to notice that it does not any more."""
    leader = cluster.wait_for_leader()
    return killed([master for master in cluster.masters if master is not leader])


def a_server_killed(cluster):
    return killed(holders(cluster, upload(cluster, "001"))[:1])


def both_servers_killed(cluster):
    return killed(holders(cluster, upload(cluster, "001")))


@contextmanager
def disk_low(cluster):
    """As if the disk had filled up: what has to stay free is more than there is."""
    server = cluster.volume_servers[0]
    usual = server.command
    restart(server, [*usual[:-1], "--min-free-space=99%"])
    yield
    restart(server, usual)


@contextmanager
def mirror_stopped(cluster):
    command, master = [os.environ["DULSE"], "backup"], f"--master={cluster.peers}"
    mirror = ["mirror", f"{cluster.masters[0].directory}.mirror", "--once", "--name=standby", "--max-age=1s"]
    subprocess.run([*command, *mirror, master], check=True, capture_output=True)
    yield
    subprocess.run([*command, "retire", "standby", master], check=True, capture_output=True)


@contextmanager
def certificate_expiring(cluster):
    """A volume server gets a self-signed certificate that is valid for one day."""
    server = cluster.volume_servers[0]
    usual, cert, key = server.command, f"{server.directory}.crt", f"{server.directory}.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-subj", "/CN=dulse",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE",
                    "-out", cert, "-keyout", key], check=True, capture_output=True)
    restart(server, [*usual, f"--tls-cert-file={cert}", f"--tls-key-file={key}", f"--tls-ca-file={cert}"])
    yield
    restart(server, usual)


@contextmanager
def queue_full(cluster):
    """Two objects are stored while a target with room for one event is paused, and so is an S3 target."""
    command, master = [os.environ["DULSE"], "s3"], f"--master={cluster.peers}"

    def administer(*words, text=None):
        return subprocess.run([*command, *words, master], input=text, check=True, capture_output=True).stdout

    directory = cluster.masters[0].directory.with_name("gateway")
    with Dulse(directory, master, "--s3-gc-grace=2s", role="s3", ports=[GATEWAY_PORT] * 3) as gateway:
        s3 = gateway.s3
        gateway.wait_until("it creates a bucket", lambda: s3.call("PUT", "events")[0] == 200)
        administer("target", "add", "full", "--webhook=http://hook.invalid/", "--max-backlog=1")
        administer("target", "pause", "full")
        rule = "<Queue>arn:aws:sqs:::full</Queue><Event>s3:ObjectCreated:*</Event>"
        xml = f"<NotificationConfiguration><QueueConfiguration>{rule}</QueueConfiguration></NotificationConfiguration>"
        s3.call("PUT", "events", xml.encode(), query="notification=")
        for name in ("queued", "dropped"):
            s3.call("PUT", f"events/{name}")
        administer("target", "add", "offsite", "--s3=http://store.invalid", "--bucket=events", "--access-key=unused",
                   "--secret-key-file=/dev/stdin", text=b"unused")
        administer("target", "pause", "offsite")
        yield
        administer("target", "remove", "offsite")
        administer("target", "remove", "full", "--force")
        cluster.wait_until("the gauges are gone", lambda: b"_backlog{" not in request(s3.address, "GET", "/metrics")[2])


def restart(server, command):
    server.stop()
    server.command = command
    server.launch()


@contextmanager
def byte_changed(cluster):
    """A file that has no other copy is spoilt on its disk, a scrub finds it, and somebody reads it."""
    body = random.randbytes(1000)
    fid = upload(cluster, "000", body)
    server = holders(cluster, fid)[0]
    volume = fid.split(",")[0]
    with open(os.path.join(server.directory, f"{volume}.dat"), "r+b") as file:
        at = file.read().index(body)
        file.seek(at)
        file.write(bytes([body[0] ^ 1]))
        os.fsync(file.fileno())
    threading.Thread(target=read_on, args=(server.address, fid), daemon=True).start()
    scrub = [os.environ["DULSE"], "volume", "scrub", f"--volume={volume}", f"--master={cluster.peers}"]
    if subprocess.run(scrub, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode != 1:
        raise ScriptError("a scrub did not find the byte that was changed")
    yield
    status, _, answer = request(server.address, "PUT", f"/{fid}", body, HEADERS)
    if status != 201:
        raise ScriptError(f"PUT {fid}: {status} {answer!r}")


def read_on(address, fid):
    """Reads a file again and again until its server is gone."""
    try:
        while True:
            request(address, "GET", f"/{fid}")
            time.sleep(0.05)
    except (OSError, HTTPException):
        pass


def upload(cluster, replication, body=b"a file"):
    path = f"/submit?replication={replication}"
    status, _, answer = request(cluster.wait_for_leader().address, "POST", path, body, HEADERS)
    if status != 201:
        raise ScriptError(f"POST {path}: {status} {answer!r}")
    return json.loads(answer)["fid"]


def holders(cluster, fid):
    """The volume servers that have a file."""
    places = get_json(cluster.wait_for_leader().address, f"/dir/lookup?volumeId={fid}")["locations"]
    urls = {place["url"] for place in places}
    return [server for server in cluster.volume_servers if server.address in urls]


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(f"error: {error}")
