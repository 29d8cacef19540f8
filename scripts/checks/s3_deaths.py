"""S3 under kills and power cuts: each writer has keys of its own and knows what they may hold."""

import os
import random
import subprocess
import time

from ledger import Violation
from object_ledger import ObjectLedger
from s3_sample import Refused
from servers import ScriptError, say

KEYS = 12
PART = 5 << 20
FLAGS = ("--volume-size-limit=64MB", "--max-volumes=400", "--min-free-space=16MB")
IMAGE_BYTES = 8 << 30
# After so long a gateway has looked at what an earlier run of it left behind.
SWEPT_S = 75


def play_kills(trial):
    deaths(trial, trial.directory, lambda server: server.kill9())


def play_cuts(trial):
    disk = trial.disk(IMAGE_BYTES)
    deaths(trial, disk.mount_point, lambda server: cut(disk, server))


def cut(disk, server):
    disk.cut()
    server.kill9()
    disk.restore()


def deaths(trial, directory, end):
    """Has a server die again and again."""
    server = trial.server(directory, FLAGS)
    caller = server.s3
    seed, findings = trial.seed, trial.tally.findings
    server.start()
    server.wait_for_s3()
    if caller.call("PUT", "deaths")[0] != 200:
        raise ScriptError("no bucket was made")
    writers = [Writer(caller, f"deaths/{n}", random.Random(f"{seed}{n}"), findings) for n in range(trial.clients)]
    for number in trial.rounds():
        for writer in writers:
            writer.is_over = False
        with trial.running(writers):
            time.sleep(random.Random(f"{seed}{number}").uniform(0.2, 1.2))
            for writer in writers:
                writer.is_over = True
            end(server)
        server.start()
        server.wait_for_s3()
        for writer in writers:
            writer.verify()
    trial.tally.count("changes acknowledged", sum(writer.written for writer in writers))
    say("waiting for the sweep")
    time.sleep(SWEPT_S)
    words = [os.environ["DULSE"], "s3", "check", "--master", server.master]
    checked = subprocess.run(words, capture_output=True, text=True, check=False)
    say(checked.stdout.strip()[-2000:] + checked.stderr)
    if checked.returncode:
        findings.append("dulse s3 check finds something")


class Writer:
    """Changes its own keys, one after the other."""

    def __init__(self, caller, prefix, rng, findings):
        self.caller, self.rng, self.findings = caller, rng, findings
        self.ledger = ObjectLedger()
        self.entries = [self.ledger.entry(f"{prefix}/{n}") for n in range(KEYS)]
        self.written = 0
        self.is_over = False

    def run(self):
        while not self.is_over:
            entry = self.rng.choice(self.entries)
            wanted = None if self.rng.random() < 0.15 else self.rng.randbytes(self.rng.choice([0, 10, 3_000, 30_000]))
            in_parts = wanted is not None and self.rng.random() < 0.04
            if in_parts:
                wanted = self.rng.randbytes(1) * PART + wanted
            try:
                self.write(entry.name, wanted, in_parts)
            except OSError:
                return
            except ScriptError as error:
                if not self.is_over:
                    self.findings.append(f"before the end: {error}")
                return
            entry.settle(entry.acknowledged)
            self.written += 1

    def write(self, key, wanted, in_parts):
        try:
            self.ledger.write(self.caller, key, wanted, in_parts)
        except Refused as refusal:
            if refusal.status != 503:
                raise
            # Clients try again: its volume became full meanwhile.
            self.ledger.write(self.caller, key, wanted, in_parts)

    def verify(self):
        for entry in self.entries:
            try:
                self.ledger.read(self.caller, entry.name)
            except (Violation, ScriptError) as error:
                self.findings.append(str(error))
            entry.settle(entry.acknowledged)
