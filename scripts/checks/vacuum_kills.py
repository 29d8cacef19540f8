"""Kills a server in the middle of compactions and holds what is left against its answers.

One volume, 16 clients that each write needles of their own, so many and no more, so that every vacuum
takes about as long. How long a vacuum takes beside them is
measured first, and corrected by each kill that came before or after the new file took the place of
the old one, which the volume's compaction revision tells. One kill falls anywhere in a vacuum, the
next near its end, where most can go wrong.
"""

import contextlib
import os
import subprocess
import time

from known_needles import rng_of
from power_cuts import Client, Keys, verify
from servers import ScriptError, get_json, say

SERVER_FLAGS = ["--max-volumes=1", "--garbage-threshold=1"]
READERS = 8
FIRST_FILL_S = 8
NEEDLES_EACH = 600
# Moments of a kill, as parts of what a vacuum takes.
ANYWHERE = (0, 1)
NEAR_ITS_END = (0.9, 1.15)


def play(trial):
    run = Run(trial)
    run.fill()
    for kill in trial.rounds():
        run.one_kill(kill)
    run.verify_all()
    trial.stop_and_check(run.server)


class Keeper(Client):
    """A client that, once it has its needles, overwrites and deletes those alone."""

    def pick(self):
        return self.rng.choice(self.usable) if len(self.usable) >= NEEDLES_EACH else super().pick()


class Run:
    """The server, and what is known of its needles."""

    def __init__(self, trial):
        self.trial = trial
        self.server = trial.server(trial.directory, SERVER_FLAGS)
        # Those of each client.
        self.needles = [[] for _ in range(self.trial.clients)]
        self.keys = Keys()
        self.tally = trial.tally
        self.vacuum_s_per_byte = 0

    def fill(self):
        """Needles and garbage, and how long a vacuum takes beside clients."""
        self.server.start()
        with self.writing_until_killed("fill") as clients:
            time.sleep(FIRST_FILL_S)
            size, started = self.size(), time.monotonic()
            if self.start_vacuum().wait(timeout=300) != 0:
                raise ScriptError(f"the first vacuum failed\n{self.server.log_tail()}")
            seconds = time.monotonic() - started
            self.vacuum_s_per_byte = seconds / size
            say(f"a vacuum of {size} bytes beside {self.trial.clients} clients takes {seconds:.1f} s")
        self.read_back(clients)

    @contextlib.contextmanager
    def writing_until_killed(self, name):
        clients = [
            Keeper(self, self.tally, rng_of(self.trial.seed, name, n), needles)
            for n, needles in enumerate(self.needles)
        ]
        with self.trial.running(clients):
            yield clients
            for client in clients:
                client.is_over = True
            self.server.kill9()

    def start_vacuum(self):
        command = [os.environ["DULSE"], "volume", "vacuum", f"--master={self.server.master}", "--garbage-threshold=0"]
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def one_kill(self, kill):
        with self.writing_until_killed(f"kill {kill}") as clients:
            time.sleep(0.3)
            before, size = self.revision(), self.size()
            vacuum = self.start_vacuum()
            moment = rng_of(self.trial.seed, "moment", kill).uniform(*(ANYWHERE, NEAR_ITS_END)[kill % 2])
            time.sleep(moment * self.vacuum_s_per_byte * size)
        vacuum.wait(timeout=60)
        self.read_back(clients)
        swapped = self.revision() != before
        if swapped == (moment < 1):
            self.vacuum_s_per_byte *= moment if swapped else moment * 1.1
        self.tally.count("kills")
        self.tally.count("kills with the new file in place" if swapped else "kills with the old file in place")
        say(f"kill {kill + 1}: {'new' if swapped else 'old'} file, {len(self.tally.findings)} findings")

    def revision(self):
        return get_json(self.server.volume, "/status")["Volumes"][0]["CompactRevision"]

    def size(self):
        return get_json(self.server.volume, "/status")["Volumes"][0]["Size"]

    def read_back(self, clients):
        """Starts the server again; what is left must be what was answered."""
        self.server.start()
        volume = get_json(self.server.volume, "/status")["Volumes"][0]
        if volume["ReadOnly"]:
            self.tally.find(f"the volume is read-only: {volume}")
        strays = [name for name in os.listdir(self.server.directory) if name.endswith((".cpd", ".cpx", ".cpc"))]
        if strays:
            self.tally.find(f"left over: {strays}")
        self.needles = [client.needles for client in clients]
        self.verify_all()

    def verify_all(self):
        verify(self.server, [needle for held in self.needles for needle in held], READERS, self.tally)
