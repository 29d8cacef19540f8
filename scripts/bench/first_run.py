"""Times the README's two commands from cold and in order, for the last release and for HEAD.

    scripts/check first-run [--before COMMIT] [--only before|head]

Each commit runs the commands of its own README in a fresh clone, with the crates already downloaded. The server's
command is timed until the server is ready, and the README's curl lines must then work. `cargo test --workspace` follows
in the same target directory, and is timed until it ends. The servers' binaries, the logs and Cargo's timing reports
stay in target/checks/first-run.

It takes over an hour on two cores, and needs an idle machine and root or user namespaces. --before replaces the last
release. --only measures one commit, and compares it with the saved result of the other. Where the machine's speed
drifts, start both `--only` runs at once, and compare their CPU times.
"""

import argparse
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path

from isolation import isolate
from process import ScriptError
from readme_blocks import readme_block
from release import RELEASE

ROOT = Path(__file__).resolve().parents[2]
TIME_LIMIT_S = 7200
POLL_INTERVAL_S = 0.2


@dataclass(frozen=True)
class Cost:
    wall_s: float
    cpu_s: float
    succeeded: bool

    def __add__(self, other: Cost) -> Cost:
        return Cost(self.wall_s + other.wall_s, self.cpu_s + other.cpu_s, self.succeeded and other.succeeded)


def resolve(revision: str) -> str:
    return subprocess.check_output(["git", "rev-parse", "--short=8", "--verify", revision], cwd=ROOT, text=True).strip()


def export(commit: str, tree: Path) -> None:
    """Clones, because some tests list the tracked files."""
    subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, tree], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--detach", commit], cwd=tree, check=True)
    subprocess.run(["cargo", "fetch", "--quiet", "--locked"], cwd=tree, check=True)


def readme_cargo_command(tree: Path, subcommand: str, *flags: str) -> list[str]:
    arguments = readme_block(tree, f"cargo {subcommand}").split()[2:]
    return ["cargo", subcommand, "--timings", *flags, *arguments]


def curl_lines_work(tree: Path) -> bool:
    script = readme_block(tree, "/submit")
    return subprocess.run(["sh", "-euc", script], cwd=tree, stdout=subprocess.DEVNULL, check=False).returncode == 0


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(command: list[str], tree: Path, log: Path, is_server: bool = False) -> Cost:
    """Runs `command` until it ends. A server runs until it is ready, and has served the README's curl lines."""
    environment = {name: value for name, value in os.environ.items() if name != "CARGO_TARGET_DIR"}
    environment |= {"CARGO_NET_OFFLINE": "true", "XDG_DATA_HOME": str(tree.with_suffix(".data"))}
    started, cpu_before = time.monotonic(), children_cpu_s()
    with log.open("w") as output:
        child = subprocess.Popen(
            command, cwd=tree, env=environment, stdout=output, stderr=output, start_new_session=True
        )
    try:
        while child.poll() is None and not (is_server and "ready" in log.read_text().splitlines()):
            if time.monotonic() - started > TIME_LIMIT_S:
                raise ScriptError(f"{' '.join(command)} took over {TIME_LIMIT_S} s: see {log}")
            time.sleep(POLL_INTERVAL_S)
        wall_s = time.monotonic() - started
        succeeded = child.poll() is None and curl_lines_work(tree) if is_server else child.returncode == 0
    finally:
        if child.poll() is None:
            os.killpg(child.pid, signal.SIGTERM)
        child.wait()
    shutil.copy(tree / "target/cargo-timings/cargo-timing.html", log.with_suffix(".html"))
    return Cost(wall_s, children_cpu_s() - cpu_before, succeeded)


def measure_commit(tree: Path, results: Path) -> None:
    results.mkdir(exist_ok=True)
    run = readme_cargo_command(tree, "run")
    costs = {"run": measure(run, tree, results / "run.log", is_server=True)}
    shutil.copy(tree / "target" / ("release" if "--release" in run else "debug") / "dulse", results / "dulse")
    costs["test"] = measure(readme_cargo_command(tree, "test", "--no-fail-fast"), tree, results / "test.log")
    costs["both"] = costs["run"] + costs["test"]
    for command, cost in costs.items():
        (results / f"{command}.json").write_text(json.dumps(asdict(cost)))


def report(cache: Path, commits: dict[str, str], command: str) -> bool:
    """Prints the saved results of a command, and returns whether it succeeded in each."""
    saved = {name: cache / commit / f"{command}.json" for name, commit in commits.items()}
    costs = {name: Cost(**json.loads(path.read_text())) for name, path in saved.items() if path.exists()}
    for name, cost in costs.items():
        outcome = "" if cost.succeeded else f"  FAILED: see the logs in {cache / commits[name]}"
        print(f"{command:5}{commits[name]:9}{cost.wall_s:6.0f} s{cost.cpu_s:6.0f} CPU s{outcome}")
    if costs.keys() == commits.keys():
        head, before = costs["head"], costs["before"]
        print(f"{command:5}{'ratio':9}{head.wall_s / before.wall_s:6.2f}  {head.cpu_s / before.cpu_s:6.2f}")
    return all(cost.succeeded for cost in costs.values())


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--before", default=RELEASE)
    parser.add_argument("--only", choices=("before", "head"))
    options = parser.parse_args()
    commits = {"before": resolve(options.before), "head": resolve("HEAD")}
    measured = [commits[options.only]] if options.only else list(dict.fromkeys(commits.values()))
    scratch, cache = Path(os.environ["SCRATCH"]), Path(os.environ["CHECK_CACHE"])
    for commit in measured:
        export(commit, scratch / commit)
    # The server takes its default ports.
    isolate(scratch)
    for commit in measured:
        measure_commit(scratch / commit, cache / commit)
        shutil.rmtree(scratch / commit)
    succeeded = [report(cache, commits, command) for command in ("run", "test", "both")]
    sys.exit(0 if all(succeeded) else 1)


if __name__ == "__main__":
    try:
        main()
    except ScriptError as error:
        sys.exit(str(error))
