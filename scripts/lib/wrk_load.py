"""Reads that wrk sends to a server, from a list of fids."""

import json
import os
import subprocess

from servers import ScriptError

THREADS = 2
LUA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "bench", "get.lua")


class Load:
    """wrk at work: the fids in random order, again and again. Each connection pauses for about `pace_ms` before a request."""

    def __init__(self, server, directory, name, fids, seconds, *, connections, pace_ms):
        self.server, self.seconds = server, seconds
        paths = {kind: os.path.join(directory, f"{name}.{kind.lower()}") for kind in ("FIDS", "REPORT")}
        with open(paths["FIDS"], "w", encoding="ascii") as file:
            file.write("".join(fid + "\n" for fid in fids))
        command = ["wrk", f"-t{THREADS}", f"-c{connections}", f"-d{seconds}s", "--timeout", "10s"]
        command += ["-s", LUA, f"http://{server.volume}"]
        env = os.environ | paths | {"PACE_MS": str(pace_ms)}
        self.report = paths["REPORT"]
        self.process = subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL)

    def wait(self):
        """Waits for wrk to end; whether it ended well."""
        return self.process.wait(timeout=self.seconds + 60) == 0

    def counts(self):
        """What wrk counted; an error if a request failed."""
        if not self.wait():
            raise ScriptError("wrk failed")
        with open(self.report, encoding="ascii") as file:
            counts = json.load(file)
        if counts["bad_status"] or counts["errors"]:
            raise ScriptError(f"requests failed: {counts}\n{self.server.log_tail()}")
        return counts
