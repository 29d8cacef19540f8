"""What the stages of catalog-scale measured. Each result is a JSON file, which a later run of its stage replaces."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from catalog_stores import CatalogRound
from scale_deployment import Backend, CommandCost, write_json


@dataclass
class Measurement:
    """One deployment on one back end. All but the rounds is taken when the server is idle after its start."""

    setup: str
    objects: int
    disk_bytes: dict[str, int]
    start_peak_bytes: int
    idle_anonymous_bytes: int
    # By operation.
    rounds: dict[str, list[CatalogRound]] = field(default_factory=dict)


@dataclass(frozen=True)
class CommandRun:
    command: str
    backend: Backend
    count: int
    unit: str
    cost: CommandCost


@dataclass(frozen=True)
class PageCounts:
    setup: str
    # Each situation, with the pages before and the pages in it.
    rows: list[tuple[str, float, float]]
    # Of a gateway's start after the overwrites, which includes a sweep of the garbage queues.
    start_pages: int


@dataclass(frozen=True)
class Table:
    """The result of a stage on a loaded store."""

    title: str
    header: list[str]
    rows: list[list[str]]
    # The requests that failed.
    failures: list[str] = field(default_factory=list)
    setup: str = ""


def verdict(goal: str, is_met: bool) -> str:
    return f"{goal}: {'met' if is_met else 'missed'}"


def target(value: float, limit: float) -> str:
    return verdict(f"at most {limit:g}", value <= limit)


class SavedResults:
    def __init__(self, parent: Path) -> None:
        self.directory = parent / "results"
        self.directory.mkdir(exist_ok=True)

    def save_measurements(self, backend: Backend, by_deployment: dict[str, Measurement]) -> None:
        write_json(self.directory / f"{backend}.json", {name: asdict(each) for name, each in by_deployment.items()})

    def measurements(self, backend: Backend) -> dict[str, Measurement]:
        """By deployment. Empty if the stage has not run."""
        path = self.directory / f"{backend}.json"
        saved = json.loads(path.read_text()) if path.exists() else {}
        for each in saved.values():
            each["rounds"] = {name: [CatalogRound(**one) for one in series] for name, series in each["rounds"].items()}
        return {name: Measurement(**each) for name, each in saved.items()}

    def save_pages(self, counts: PageCounts) -> None:
        write_json(self.directory / "pages.json", asdict(counts))

    def pages(self) -> PageCounts | None:
        path = self.directory / "pages.json"
        return PageCounts(**json.loads(path.read_text())) if path.exists() else None

    def save_table(self, stage: str, table: Table) -> None:
        write_json(self.directory / f"table-{stage}.json", asdict(table))

    def tables(self) -> list[Table]:
        return [Table(**json.loads(path.read_text())) for path in sorted(self.directory.glob("table-*.json"))]

    def save_command(self, deployment: str, run: CommandRun) -> None:
        name = "-".join(("command", *run.command.replace("-", " ").split(), run.backend, deployment))
        write_json(self.directory / f"{name}.json", asdict(run))

    def commands(self) -> list[CommandRun]:
        saved = [json.loads(path.read_text()) for path in self.directory.glob("command-*.json")]
        runs = [CommandRun(**each | {"cost": CommandCost(**each["cost"])}) for each in saved]
        return sorted(runs, key=lambda run: (run.command, run.backend, run.count))
