"""Makes one system call of a running server fail as a failing disk would, and holds it to its answers.

Each round starts the server on empty directories, lets clients write needles of their own, and has
strace, attached to the running process, fail one call on a `.dat`: a sync or a write with EIO, ENODATA or
EILSEQ, or a write with ENOSPC. Then: after a failed sync exactly one volume is read-only and `/status` says what
failed; a failed write is taken back, nothing is stored, and no volume stops. The other volumes go on.
Every acknowledged needle reads back at once and after a restart; what was answered `write_unknown`
reads as its old or its new state; any other error is a finding.
"""

import http.client
import json
import os
import signal
import subprocess
import time

from known_needles import Needle, Tally, large_length, random_length, rng_of
from ledger import Violation
from servers import ScriptError, assign, get_json, say

FAULTS = (("fdatasync", "EIO"), ("pwritev", "EIO"), ("pwritev", "ENOSPC"), ("fdatasync", "ENODATA"),
          ("pwritev", "ENODATA"), ("fdatasync", "EILSEQ"), ("pwritev", "EILSEQ"))
SERVER_FLAGS = ("--volume-size-limit=2GB", "--max-volumes=24")
# How long clients write before the fault, and after it.
BEFORE_S, AFTER_S = 1.0, 1.5
ATTACH_LIMIT_S = 20
ANSWER_LIMIT_S = 60


def play(trial):
    for number in trial.rounds():
        call, error = FAULTS[number % len(FAULTS)]
        tally = Tally()
        Round(trial, number, call, error, tally).run()
        trial.tally.add(tally)
        say(f"round {number + 1}: {call} {error}: {dict(tally.counts)}, {len(tally.findings)} findings")


class Round:
    """One server, one fault."""

    def __init__(self, trial, number, call, error, tally):
        self.trial, self.call, self.error, self.tally = trial, call, error, tally
        self.trace = os.path.join(trial.directory, f"trace-{number}")
        self.server = trial.server(trial.directory / str(number), SERVER_FLAGS)
        self.clients = [Client(self, rng_of(trial.seed, number, n)) for n in range(trial.clients)]
        # Every other round has only large needles, so that each fault hits one of them too.
        self.length = large_length if number % 2 else random_length
        self.is_over = False
        self.failed_at = None

    def run(self):
        self.server.start()
        with self.trial.running(self.clients):
            time.sleep(BEFORE_S)
            hit = self.inject()
            self.failed_at = time.monotonic()
            time.sleep(AFTER_S)
            self.is_over = True
        self.judge(hit)
        self.read_all("at once")
        self.server.stop()
        self.server.start()
        self.read_all("after a restart")
        states = volume_states(self.server)
        if any(state["State"] in ("failed", "damaged") for state in states.values()):
            self.tally.find(f"after a restart: {states}")
        self.server.kill9()

    def inject(self):
        """Has one call on some volume file fail; the volume's number."""
        dat = self.busiest()
        words = ["strace", "-f", "-y", "-o", self.trace, "-P", dat, "-e", f"trace={self.call}",
                 "-e", f"inject={self.call}:error={self.error}:when=1", "-p", str(self.server.process.pid)]
        tracer = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            deadline = time.monotonic() + ATTACH_LIMIT_S
            while time.monotonic() < deadline:
                if os.path.exists(self.trace):
                    with open(self.trace, encoding="utf-8", errors="replace") as trace:
                        if "(INJECTED)" in trace.read():
                            return int(os.path.basename(dat).split(".")[0])
                time.sleep(0.01)
            raise ScriptError(f"no {self.call} on {dat} within {ATTACH_LIMIT_S} s")
        finally:
            tracer.send_signal(signal.SIGINT)
            tracer.wait()

    def busiest(self):
        names = [name for name in os.listdir(self.server.directory) if name.endswith(".dat")]
        paths = [os.path.join(self.server.directory, name) for name in names]
        return max(paths, key=os.path.getsize)

    def judge(self, hit):
        self.tally.count("syncs failed" if self.call == "fdatasync" else "writes failed")
        failed = {n: s for n, s in volume_states(self.server).items() if s["State"] == "failed"}
        if self.call != "fdatasync":
            if failed:
                self.tally.find(f"a write that was taken back stopped volumes: {failed}")
            if self.tally["write_unknown"]:
                self.tally.find("a write that was taken back was answered write_unknown")
            if not self.tally["volume_full"] + self.tally["volume_unavailable"]:
                self.tally.find("nobody was told that a write was taken back")
            return
        if set(failed) != {hit}:
            self.tally.find(f"the sync of volume {hit} failed, these stopped: {failed}")
        elif not failed[hit].get("Reason", "").startswith("syncing the volume file failed on "):
            self.tally.find(f"/status does not say why: {failed[hit]}")
        if not self.tally["write_unknown"]:
            self.tally.find("no client was answered write_unknown")
        if not self.tally["went on elsewhere"]:
            self.tally.find("no other volume was written to afterwards")

    def read_all(self, when):
        connection = http.client.HTTPConnection(self.server.volume, timeout=ANSWER_LIMIT_S)
        for needle in (needle for client in self.clients for needle in client.needles):
            connection.request("GET", f"/{needle.name}")
            response = connection.getresponse()
            body = response.read()
            if response.status not in (200, 404):
                self.tally.find(f"{when}: /{needle.name}: {response.status} {body[:200]!r}")
                continue
            # It is not settled, because a restart may still change the outcome of an unknown write.
            try:
                needle.check(body if response.status == 200 else None, when)
                self.tally.count("read right")
            except Violation as violation:
                self.tally.find(str(violation))
        connection.close()


def volume_states(server):
    return {volume["Id"]: volume for volume in get_json(server.volume, "/status")["Volumes"]}


class Client:
    """Writes new needles, one at a time."""

    def __init__(self, around, rng):
        self.around, self.rng = around, rng
        self.needles = []
        self.fresh = []

    def run(self):
        try:
            connection = http.client.HTTPConnection(self.around.server.volume, timeout=ANSWER_LIMIT_S)
            while not self.around.is_over:
                self.write_one(connection)
            connection.close()
        except Exception as error:  # noqa: BLE001, a client that ends without a word proves nothing
            self.around.tally.find(f"a client failed: {error!r}")

    def write_one(self, connection):
        if not self.fresh:
            self.fresh = [Needle(fid) for fid in assign(self.around.server, 4)]
        needle = self.fresh.pop()
        self.needles.append(needle)
        body = needle.next_body(self.around.length(self.rng))
        needle.begin(body)
        began = time.monotonic()
        connection.request("PUT", f"/{needle.name}", body)
        response = connection.getresponse()
        self.take_answer(needle, began, response.status, response.read())

    def take_answer(self, needle, began, status, answer):
        tally = self.around.tally
        if status == 201:
            needle.acknowledge()
            tally.count("written")
            if self.around.failed_at and began > self.around.failed_at:
                tally.count("went on elsewhere")
            return
        code = json.loads(answer).get("code", "") if answer.startswith(b"{") else ""
        expected = {"write_unknown": 503, "volume_read_only": 503, "volume_unavailable": 503, "volume_full": 507}
        if expected.get(code) != status:
            tally.find(f"PUT /{needle.name}: {status} {answer[:300]!r}")
            return
        tally.count(code)
        if code != "write_unknown":
            needle.refuse()
