"""Times the README's two commands from cold, for the last release and for HEAD.

    scripts/check first-run [--before COMMIT] [--only before|head] [--command run|test]

Each command runs in a fresh export of its commit, with an empty target directory and with the crates already
downloaded. `cargo run --release -- server` is timed until the server listens, and `cargo test --workspace` until
it ends. The release binaries, the logs and Cargo's timing reports stay in target/checks/first-run.

It takes over an hour on two cores, and needs an idle machine and root or user namespaces. --before replaces the last
release. --only measures one commit, and compares it with the saved result of the other. --command measures one
command. Where the machine's speed drifts, start both `--only` runs at once, and compare their CPU times.
"""

import argparse
import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

from isolation import isolate
from process import ScriptError
from release import RELEASE

ROOT = Path(__file__).resolve().parents[2]
COMMANDS = {
    "run": ["cargo", "run", "--timings", "--release", "--", "server"],
    "test": ["cargo", "test", "--timings", "--workspace", "--no-fail-fast"],
}
MASTER_PORT = 9333
TIME_LIMIT_S = 7200
POLL_INTERVAL_S = 0.2


@dataclass(frozen=True)
class Cost:
    wall_s: float
    cpu_s: float
    succeeded: bool


def resolve(revision: str) -> str:
    return subprocess.check_output(["git", "rev-parse", "--short=8", "--verify", revision], cwd=ROOT, text=True).strip()


def export(commit: str, tree: Path) -> None:
    """Clones, because some tests list the tracked files."""
    subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, tree], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--detach", commit], cwd=tree, check=True)
    subprocess.run(["cargo", "fetch", "--quiet", "--locked"], cwd=tree, check=True)


def is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", MASTER_PORT)) == 0


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(command: list[str], tree: Path, log: Path, is_ready: Callable[[], bool] | None = None) -> Cost:
    """Runs `command` from an empty target directory until it ends, or until `is_ready`."""
    shutil.rmtree(tree / "target", ignore_errors=True)
    environment = {name: value for name, value in os.environ.items() if name != "CARGO_TARGET_DIR"}
    environment |= {"CARGO_NET_OFFLINE": "true", "XDG_DATA_HOME": str(tree.with_suffix(".data"))}
    started, cpu_before = time.monotonic(), children_cpu_s()
    with log.open("w") as output:
        child = subprocess.Popen(
            command, cwd=tree, env=environment, stdout=output, stderr=output, start_new_session=True
        )
    try:
        while child.poll() is None and not (is_ready and is_ready()):
            if time.monotonic() - started > TIME_LIMIT_S:
                raise ScriptError(f"{' '.join(command)} took over {TIME_LIMIT_S} s: see {log}")
            time.sleep(POLL_INTERVAL_S)
        wall_s = time.monotonic() - started
        succeeded = child.poll() is None if is_ready else child.returncode == 0
    finally:
        if child.poll() is None:
            os.killpg(child.pid, signal.SIGTERM)
        child.wait()
    shutil.copy(tree / "target/cargo-timings/cargo-timing.html", log.with_suffix(".html"))
    return Cost(wall_s, children_cpu_s() - cpu_before, succeeded)


def measure_command(command: str, tree: Path, results: Path) -> None:
    results.mkdir(exist_ok=True)
    cost = measure(COMMANDS[command], tree, results / f"{command}.log", is_listening if command == "run" else None)
    if command == "run":
        shutil.copy(tree / "target/release/dulse", results / "dulse")
    (results / f"{command}.json").write_text(json.dumps(asdict(cost)))


def report(cache: Path, commits: dict[str, str], command: str) -> bool:
    """Prints the saved results of a command, and returns whether it succeeded in each."""
    saved = {name: cache / commit / f"{command}.json" for name, commit in commits.items()}
    costs = {name: Cost(**json.loads(path.read_text())) for name, path in saved.items() if path.exists()}
    for name, cost in costs.items():
        outcome = "" if cost.succeeded else f"  FAILED: see {cache / commits[name] / command}.log"
        print(f"{command:5}{commits[name]:9}{cost.wall_s:6.0f} s{cost.cpu_s:6.0f} CPU s{outcome}")
    if costs.keys() == commits.keys():
        head, before = costs["head"], costs["before"]
        print(f"{command:5}{'ratio':9}{head.wall_s / before.wall_s:6.2f}  {head.cpu_s / before.cpu_s:6.2f}")
    return all(cost.succeeded for cost in costs.values())


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--before", default=RELEASE)
    # `release` is an older name of `before`.
    parser.add_argument("--only", choices=("before", "release", "head"))
    parser.add_argument("--command", choices=COMMANDS)
    options = parser.parse_args()
    commits = {"before": resolve(options.before), "head": resolve("HEAD")}
    measured = [commits.get(options.only, commits["before"])] if options.only else list(dict.fromkeys(commits.values()))
    commands = [options.command] if options.command else list(COMMANDS)
    scratch, cache = Path(os.environ["SCRATCH"]), Path(os.environ["CHECK_CACHE"])
    for commit in measured:
        export(commit, scratch / commit)
    # The server takes its default ports.
    isolate(scratch)
    for commit in measured:
        for command in commands:
            measure_command(command, scratch / commit, cache / commit)
        shutil.rmtree(scratch / commit)
    succeeded = [report(cache, commits, command) for command in commands]
    sys.exit(0 if all(succeeded) else 1)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(str(error))
