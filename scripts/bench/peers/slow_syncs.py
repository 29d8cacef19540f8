"""How many syncs in a row a small PUT waits for. strace lengthens them until little else counts, and times them."""

import re
import statistics
from collections.abc import Sequence

from clients import S3Client
from results import KIB, LABELS, Case, Round
from systems import Dulse

from process import ScriptError
from servers import say

SYNCS_CASE = Case("syncs", 3, "PUT", KIB)
DELAY_MS = 50
SYNCS = "fsync,fdatasync"
# Even with --seccomp-bpf, strace stops a new thread at every system call until it has made one that is traced.
THREAD_STARTS = "set_robust_list,sigaltstack"
# Rounds are so much longer, because all connections start in step and a request takes several syncs.
ROUND_FACTOR = 4
# The first load makes the cluster create volumes, which takes many syncs.
GROWTH_S = 3


class SlowSyncDulse(Dulse):
    def wrapper(self, number: int) -> Sequence[str]:
        """strace ends when the server does."""
        options = ["--daemonize", "--follow-forks", "--seccomp-bpf", "--syscall-times", "-qq"]
        # The times that strace prints include a delay on entry.
        calls = [f"--trace={SYNCS},{THREAD_STARTS}", f"--inject={SYNCS}:delay_enter={DELAY_MS}ms"]
        return ["strace", *options, *calls, f"--output={self.directory}/{number}.strace"]


class SlowSyncClient(S3Client):
    def put(self, seconds: float) -> Round:
        if not self.written and (first := self.run("PUT", GROWTH_S)).errors:
            return first
        starts = {trace: trace.stat().st_size for trace in self.store.directory.glob("*.strace")}
        result = self.run("PUT", seconds * ROUND_FACTOR)
        lines = b"".join(trace.read_bytes()[start:] for trace, start in starts.items())
        if not (lengths_s := re.findall(rb"\(DELAYED\) <([\d.]+)>", lines)):
            raise ScriptError("strace delayed no sync")
        result.sync_ms = 1e3 * statistics.mean(map(float, lengths_s))
        say(
            f"{SYNCS_CASE}: {LABELS[self.store.name]}: a PUT takes {result.mean_ms:.0f} ms, a sync {result.sync_ms:.1f}"
        )
        return result
