"""How busy the whole machine is, which tells whether a rate was limited by its cores."""

from pathlib import Path
from typing import NamedTuple


class CpuReading(NamedTuple):
    """The ticks of all cores since boot. Time that a hypervisor has taken counts as busy."""

    busy: int
    total: int

    @staticmethod
    def now() -> CpuReading:
        user, nice, system, idle, iowait, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
        busy = user + nice + system + irq + softirq + steal
        return CpuReading(busy, busy + idle + iowait)

    def busy_since(self, earlier: CpuReading) -> float:
        """From 0 to 1."""
        return (self.busy - earlier.busy) / max(1, self.total - earlier.total)
