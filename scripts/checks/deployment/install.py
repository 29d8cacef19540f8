"""Installs dulse from the tarball, the wheel and a git URL, and runs the README's lines and the systemd unit.

    scripts/check install [--profile PROFILE] [--git URL]

`cargo install --git` compiles URL, by default this repository's HEAD, in the cargo profile PROFILE (release), and
that binary is packaged. With DULSE, the packages hold that one, and the git URL is skipped unless --git is given.
The checkout's sources are hidden from the installed binaries.

Needs root, and Debian's podman, runc, netavark, catatonit, iproute2, busybox-static, systemd, openssl and curl.
"""

import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import builds
import readme
import sandbox
import systemd_unit
from commands import ROOT, SCRATCH, curl, exit_on_failure, expect, passed, run, start, wait_until


def prepare(profile: str, git_url: str | None) -> None:
    if git_url:
        builds.cargo_install(profile, f"--git={git_url}", "dulse")
    builds.package(builds.prebuilt() or builds.CARGO_PREFIX / "bin/dulse")
    run("sha256sum", "--check", "SHA256SUMS", cwd=builds.PACKAGES)


def install_tarball() -> Path:
    prefix = SCRATCH / "tarball"
    prefix.mkdir()
    run("tar", "-xf", *builds.PACKAGES.glob("*.tar.gz"), "--strip-components=1", "-C", prefix)
    return prefix


def install_wheel() -> Path:
    prefix = SCRATCH / "wheel"
    run(sys.executable, "-m", "venv", prefix)
    run(prefix / "bin/pip", "install", "--no-index", *builds.PACKAGES.glob("*.whl"))
    return prefix


def hide_sources() -> None:
    """In the sandbox only."""
    crates = [manifest.parent for manifest in ROOT.glob("*/Cargo.toml")]
    for directory in (*crates, ROOT / "cli", ROOT / "docs", *Path(os.environ["CARGO_HOME"]).glob("git")):
        run("mount", "-t", "tmpfs", "tmpfs", directory)


def run_readme(source: str, prefix: Path) -> None:
    home = SCRATCH / f"home-{prefix.name}"
    home.mkdir()
    shutil.copy(ROOT / "README.md", home)
    as_user = ["env", f"--chdir={home}", f"HOME={home}", f"PATH={prefix}/bin:{sys.prefix}/bin:/usr/bin"]
    server = start(f"{prefix.name}-server", *as_user, *shlex.split(readme.block("-- server")))
    wait_until("the server is ready", lambda: [curl(f"http://127.0.0.1:{port}/readyz") for port in (9333, 8080, 8333)])
    run(*as_user, "bash", "-c", readme.client_script())
    volume = start(f"{prefix.name}-volume", *as_user, *shlex.split(readme.block("-- volume")))
    wait_until("the status page shows both servers", lambda: "127.0.0.1:8081" in curl("http://127.0.0.1:9333/ui"))
    for path in set(re.findall(r'(?:src|href)="(/ui/[^"?]+)"', curl("http://127.0.0.1:9333/ui"))):
        curl(f"http://127.0.0.1:9333{path}")
    for process in (volume, server):
        process.terminate()
        expect("the exit status", process.wait(60), 0)
    passed(f"{run(*as_user, 'dulse', '--version').strip()} from {source} runs the README's lines")


def main() -> None:
    parser = builds.argument_parser()
    parser.add_argument("--git", default=None if builds.prebuilt() else ROOT.as_uri())
    arguments = parser.parse_args()
    sandbox.enter(lambda: prepare(arguments.profile, arguments.git))
    hide_sources()
    tarball = install_tarball()
    run_readme("the tarball", tarball)
    run_readme("the wheel", install_wheel())
    if arguments.git:
        run_readme(arguments.git, builds.CARGO_PREFIX)
    else:
        print("skipped: the git URL, because DULSE is set")
    systemd_unit.check(tarball)


if __name__ == "__main__":
    exit_on_failure(main)
