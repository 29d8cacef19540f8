"""What a user knows about the files that it has stored by fid, from its requests and their responses alone."""

import math
import os
import re
from dataclasses import dataclass, field

# Each name and each piece of content has a marker of its own, by which a search of the disks finds it.
MARKER = re.compile(rb"marker-[0-9a-f]{16}")
# The most that one read asks for.
WINDOW_BYTES = 16384


def new_marker() -> str:
    return f"marker-{os.urandom(8).hex()}"


@dataclass(frozen=True)
class Part:
    """A chunk that the user has uploaded itself."""

    fid: str
    content: bytes


@dataclass(eq=False)
class Version:
    """What one upload has sent."""

    name: str
    size: int
    # The content, by offset. All other bytes are zero.
    windows: dict[int, bytes]
    uploaded: float
    # How it was sent, for messages.
    label: str
    parts: list[Part] = field(default_factory=list)
    # The fids of the chunks into which dulse has cut it.
    cut_chunks: list[str] = field(default_factory=list)
    # When it was last deleted or replaced, or expired.
    ended: float | None = None

    def __str__(self) -> str:
        return f"{self.name[-6:]} ({self.label})"

    @property
    def is_cut(self) -> bool:
        return len(self.windows) > 1

    @property
    def chunks(self) -> list[str]:
        return self.cut_chunks + [part.fid for part in self.parts]

    def content_markers(self) -> set[bytes]:
        return {marker for window in self.windows.values() for marker in MARKER.findall(window)}

    def markers(self) -> set[bytes]:
        return {self.name.encode(), *self.content_markers()}


# None is the state of a fid without a file.
State = Version | None


@dataclass(frozen=True)
class Change:
    time: float
    before: State
    after: State


@dataclass(eq=False)
class File:
    fid: str
    collection: str
    # Its TTL ends when time next passes. Such a file is never overwritten, and no undelete needs to find it.
    is_brief: bool = False
    changes: list[Change] = field(default_factory=list)
    # The results of writes with an unknown outcome. Each may take effect once, at any time.
    pending: list[State] = field(default_factory=list)
    # It has had such a write, so `changes` may lack some, or have them too late.
    is_doubtful: bool = False

    def __str__(self) -> str:
        states = ", then ".join(str(change.after or "absent") for change in self.changes)
        return f"{self.fid} [{states or 'never stored'}]"

    @property
    def current(self) -> State:
        return self.changes[-1].after if self.changes else None

    @property
    def is_predictable(self) -> bool:
        return not (self.is_doubtful or self.is_brief)

    def versions(self) -> list[Version]:
        """All that it has had, or may have had."""
        return [state for state in (*(change.after for change in self.changes), *self.pending) if state]

    def possible_versions(self) -> list[Version]:
        """Those that a read may return."""
        return [state for state in (self.current, *self.pending) if state]

    def ends(self) -> list[Change]:
        """Its deletes and overwrites."""
        return [change for change in self.changes if change.before]

    def record(self, time: float, state: State) -> None:
        if state is not self.current:
            if self.current:
                self.current.ended = time
            self.changes.append(Change(time, self.current, state))

    def doubt(self, *states: State) -> None:
        self.pending += states
        self.is_doubtful |= bool(states)


@dataclass
class Upload:
    """An upload by tus."""

    file: File
    version: Version
    # The path and the query of its link.
    target: str
    # Whether its link expires when time next passes.
    is_brief: bool
    acknowledged: int = 0


@dataclass
class Knowledge:
    files: dict[str, File] = field(default_factory=dict)
    # By name, every version that was sent, with or without success.
    versions: dict[str, Version] = field(default_factory=dict)
    # The fids under which the user has tried to store a chunk.
    part_fids: set[str] = field(default_factory=set)
    # Times between two steps, with which a range may begin or end.
    moments: list[float] = field(default_factory=list)
    # Since then, the cluster has gone through nothing but vacuums, moves and drains. Infinite during a fault.
    calm_since: float = -math.inf
    has_clock_leapt: bool = False
    # Whether there has been a fault, or a server's removal.
    is_shaken: bool = False
    uploads: list[Upload] = field(default_factory=list)
    # What the last backup has, if that succeeded.
    backup: dict[File, Version] = field(default_factory=dict)

    def is_erratic(self, file: File) -> bool:
        """Whether servers may disagree about its expiry."""
        return file.is_brief and self.has_clock_leapt

    def live(self) -> list[File]:
        """The files that exist for certain."""
        return [file for file in self.files.values() if file.current and not (file.pending or self.is_erratic(file))]

    def unfinished_uploads(self) -> list[Upload]:
        return [upload for upload in self.uploads if not (upload.file.changes or upload.file.is_doubtful)]

    def needed_chunks(self) -> set[str]:
        return {fid for file in self.files.values() for version in file.possible_versions() for fid in version.chunks}
