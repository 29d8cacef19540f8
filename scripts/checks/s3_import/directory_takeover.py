"""`dulse minio` takes over a drive with several seeds' set-ups, and is compared with the MinIO that wrote it."""

import base64
import os
import re
import shutil
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from directory_scene import Scene
from minio_drive import changed_files, file_states
from takeover_probes import ANNOUNCED, ANONYMOUS, Answer, Event, Probe, events_of, lifecycle_actions, probe
from takeover_setup import PLAIN_ACTIONS, Setup

from event_webhook import Webhook
from launcher import Process, reserve_port, wait_until
from process import ScriptError
from s3_client import S3
from s3_endpoints import Minio, responds

SEEDS_PER_DRIVE = 25
KMS_KEY = f"check:{base64.b64encode(bytes(range(32))).decode()}"
COPYING = "copying the objects"
# The outcomes of an identity that excuse a refusal.
LOSSES = ("not copied", "copied without", "disabled")
EVENT_LIMIT_S = 60


@dataclass
class Observed:
    answers: dict[Probe, Answer]
    actions: set[tuple[str, str, str]]


class Notices:
    """What the import has logged before it copied the first object."""

    def __init__(self, log: str) -> None:
        self.text = log[: log.index(COPYING)]

    def names_identity(self, kind: str, name: str) -> bool:
        escaped = re.sub(r"""(["'\\])""", r"\\\1", name).replace("\t", "\\t")
        return any(f"import: {kind} {escaped}: {loss}" in self.text for loss in LOSSES)

    def about(self, bucket: str) -> str:
        return "\n".join(re.findall(rf"import (?:warning|failed): {re.escape(bucket)}: (.*)", self.text))

    def excuses(self, setup: Setup, caller: str) -> bool:
        if caller == ANONYMOUS and re.search("policy setting is not copied|of the policy", self.about(setup.bucket)):
            return True
        sources = (source for key in setup.keys if key.access_key == caller for source in key.sources)
        return self.lacks(setup.bucket) or any(self.names_identity(*source) for source in sources)

    def lacks(self, bucket: str) -> bool:
        return "invalid bucket name" in self.about(bucket)


class Successor(Process):
    """`dulse minio` with a stopped MinIO's drive and variables."""

    def __init__(self, minio: Minio) -> None:
        self.s3 = minio.s3.at(f"127.0.0.1:{reserve_port()}")
        command = [os.environ["DULSE"], "minio", "server", str(minio.drives[0]), f"--address={self.s3.address}"]
        ports = {f"DULSE_MASTER_{name}": str(reserve_port()) for name in ("PORT", "CLUSTER_PORT")}
        super().__init__(Path(f"{minio.directory}-dulse.log"), command, minio.env | ports)

    def is_ready(self) -> object:
        return responds(f"http://{self.s3.address}/minio/health/ready")

    def import_drive(self) -> None:
        """Accepts the failures that are named before the copy."""
        self.env["DULSE_IMPORT_MINIO"] = "true"
        try:
            self.start()
        except ScriptError:
            value = re.search(r"before copying.*DULSE_IMPORT_MINIO=(\S+)", self.output())
            if not value:
                raise
            self.env["DULSE_IMPORT_MINIO"] = value[1]
            self.start()
        del self.env["DULSE_IMPORT_MINIO"]


def takeover(scene: Scene) -> None:
    counts: Counter[str] = Counter()
    with Webhook(scene.scratch) as hook:
        # Seeds share a drive only within one multiple, where their buckets' names differ.
        for number in sorted({seed // SEEDS_PER_DRIVE for seed in scene.seeds}):
            seeds = [seed for seed in scene.seeds if seed // SEEDS_PER_DRIVE == number]
            _take_over_drive(scene, hook, number, seeds, counts)
    print(*(f"{count:7} {what}" for what, count in sorted(counts.items())), sep="\n")


def _take_over_drive(scene: Scene, hook: Webhook, number: int, seeds: list[int], counts: Counter[str]) -> None:
    settings = {"MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK": hook.url}
    settings |= {"MINIO_API_SYNC_EVENTS": "on"} | ({"MINIO_KMS_SECRET_KEY": KMS_KEY} if number & 1 else {})
    minio = scene.minio(f"takeover-{number}", settings)
    minio.command = [minio.command[0], *(["--no-compat"] if number & 2 else []), *minio.command[1:]]
    with minio:
        mc = scene.mc(minio)
        setups = [Setup(seed, minio.s3, mc) for seed in seeds]
        for setup in setups:
            setup.play()
            counts.update({f"accepted by MinIO: {what}": count for what, count in setup.accepted.items()})
        on_minio = [_observe(setup, minio.s3) for setup in setups]
    sent = {event for event in events_of(hook.take()) if ANNOUNCED in event.key}
    drive, dulse = minio.drives[0], Successor(minio)
    before = file_states(drive)
    dulse.import_drive()
    with dulse:
        notices = Notices(dulse.output())
        for setup, theirs in zip(setups, on_minio, strict=True):
            ours = _observe(setup, dulse.s3)
            _compare_answers(scene, setup, notices, (theirs, ours), counts)
            _compare_lifecycle(scene, setup, notices, (theirs, ours), counts)
        _compare_events(scene, hook, notices, sent, counts)
    changed = {path for path in changed_files(drive, before) if path in before and path != drive}
    scene.expect.equal("MinIO's changed files", changed, set())

    with minio:
        for setup in setups:
            setup.repeat()
    # This raises if dulse takes the repetition for a change.
    with dulse:
        counts["drives that dulse served again after MinIO had repeated the set-up"] += 1
    list(hook.take())
    shutil.rmtree(drive)


def _observe(setup: Setup, root: S3) -> Observed:
    return Observed(probe(setup, root), lifecycle_actions(root, setup.bucket))


def _compare_answers(
    scene: Scene, setup: Setup, notices: Notices, observed: tuple[Observed, Observed], counts: Counter[str]
) -> None:
    theirs, ours = observed
    for request, expected in theirs.answers.items():
        found = ours.answers[request]
        if expected.status >= 400 and found.status >= 400:
            counts["requests that fail on both"] += 1
        elif found.status >= 400 and notices.excuses(setup, request.caller):
            counts["requests that are lost, and named"] += 1
        else:
            counts["requests that succeed"] += 1
            scene.expect.equal(f"seed {setup.seed}, {setup.bucket}: {request}", found, expected)


def _compare_lifecycle(
    scene: Scene, setup: Setup, notices: Notices, observed: tuple[Observed, Observed], counts: Counter[str]
) -> None:
    theirs, ours = observed
    if notices.lacks(setup.bucket):
        return
    scene.expect.equal(f"seed {setup.seed}: lifecycle actions that MinIO lacks", ours.actions - theirs.actions, set())
    counts["lifecycle actions that are kept"] += len(ours.actions)
    for rule, _, action in theirs.actions - ours.actions:
        what = f"seed {setup.seed}: the lost {action} of {rule}"
        scene.expect.equal(f"{what} is a plain one", action in PLAIN_ACTIONS, False)
        name = action[1 : action.index(">")]
        scene.expect.contains(what, notices.about(setup.bucket), f'the {name} of the lifecycle rule "{rule}"')
        counts["lifecycle actions that are lost, and named"] += 1


def _compare_events(scene: Scene, hook: Webhook, notices: Notices, sent: set[Event], counts: Counter[str]) -> None:
    def is_excused(event: Event) -> bool:
        family = re.escape(event.name.rsplit(":", 1)[0])
        pattern = rf"{family}:\S+ of the notification rule|gets no {family}:"
        return notices.lacks(event.bucket) or bool(re.search(pattern, notices.about(event.bucket)))

    due = {event for event in sent if not is_excused(event)}
    received: set[Event] = set()

    def has_all() -> bool:
        received.update(events_of(hook.take()))
        return due <= received

    try:
        wait_until("all events arrive", has_all, EVENT_LIMIT_S)
    except ScriptError:
        scene.expect.equal("events that are lost without a notice", due - received, set())
    unexpected = {it for it in received - sent if ANNOUNCED in it.key or it.key.endswith("/seed")}
    scene.expect.equal("events that MinIO has not sent for these requests", unexpected, set())
    counts["events that arrive"] += len(sent & received)
    counts["events that are named as possibly lost"] += len(sent - due)
