"""S3 under kills and power cuts: each writer has keys of its own and knows what they may hold."""

import os
import random
import subprocess
import time

from s3_server import s3_server, start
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
    deaths(trial, os.path.join(disk.mount_point, "data"), lambda server: cut(disk, server))


def cut(disk, server):
    disk.cut()
    server.kill9()
    disk.restore()


def deaths(trial, directory, end):
    """Has a server die again and again."""
    server, caller = s3_server("dulse", directory, FLAGS)
    trial.adopt(server)
    # The keys are no part of what is tested.
    os.sync()
    seed, findings = trial.seed, trial.tally.findings
    start(server)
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
        start(server)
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
        self.caller, self.prefix, self.rng, self.findings = caller, prefix, rng, findings
        # What each key may hold; nothing is None.
        self.may_be = {f"{prefix}/{n}": {None} for n in range(KEYS)}
        self.written = 0
        self.is_over = False

    def run(self):
        while not self.is_over:
            key = self.rng.choice(list(self.may_be))
            wanted = None if self.rng.random() < 0.15 else self.rng.randbytes(self.rng.choice([0, 10, 3_000, 30_000]))
            in_parts = wanted is not None and self.rng.random() < 0.04
            if in_parts:
                wanted = self.rng.randbytes(1) * PART + wanted
            self.may_be[key] = self.may_be[key] | {wanted}
            write = self.put_parts if in_parts else self.change
            try:
                status = write(key, wanted)
                if status == 503:
                    # Clients try again: its volume became full meanwhile.
                    status = write(key, wanted)
            except OSError:
                return
            if status not in (200, 204):
                if not self.is_over:
                    self.findings.append(f"{key}: {status} before the end: {self.said[:300]!r}")
                return
            self.may_be[key] = {wanted}
            self.written += 1

    def call(self, method, key, body=b"", query=""):
        status, headers, self.said = self.caller.call(method, key, body, query=query)
        return status, headers, self.said

    def change(self, key, wanted):
        return self.call("DELETE", key)[0] if wanted is None else self.call("PUT", key, wanted)[0]

    def put_parts(self, key, wanted):
        status, _, begun = self.call("POST", key, query="uploads")
        if status != 200:
            return status
        upload = begun.decode().split("<UploadId>")[1].split("<")[0]
        listed = ""
        for number, part in enumerate((wanted[:PART], wanted[PART:]), 1):
            status, headers, _ = self.call("PUT", key, part, query=f"partNumber={number}&uploadId={upload}")
            if status != 200:
                return status
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{headers['ETag']}</ETag></Part>"
        listed = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        return self.call("POST", key, listed, query=f"uploadId={upload}")[0]

    def verify(self):
        for key, may_be in self.may_be.items():
            status, _, body = self.caller.call("GET", key)
            found = {200: body, 404: None}.get(status, f"status {status}")
            if found not in may_be:
                said = found if found is None or isinstance(found, str) else f"{len(found)} other bytes"
                self.findings.append(f"{key}: {said}, may be {[may and len(may) for may in may_be]}")
            self.may_be[key] = {found}
