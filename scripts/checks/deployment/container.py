"""Builds the image, and runs it and the compose files with Podman and runc.

    scripts/check container [--profile PROFILE]

The image is compiled from this clone in the cargo profile PROFILE (release), or with DULSE built from a tarball of
that binary. Nothing is pulled: the base images are stand-ins made of this machine's programs.

Needs root, micromamba, and Debian's podman, runc, netavark, aardvark-dns, catatonit, iptables, iproute2,
busybox-static, haproxy and curl.
"""

import builds
import compose_files
import container_clients
import images
import sandbox
from commands import ROOT, curl, exit_on_failure, expect, passed, run, start, use_conda_packages, wait_until

NETWORK = "applications"


def prepare() -> None:
    use_conda_packages("docker-compose=5.5.1")
    if binary := builds.prebuilt():
        builds.package(binary)
    else:
        builds.forget_own_crates()
        run("cargo", "fetch", "--locked", cwd=ROOT)


def build_images(profile: str) -> None:
    context = builds.PACKAGES if builds.prebuilt() else ROOT
    images.build(images.IMAGE, f"--build-arg=PROFILE={profile}", context=context)
    images.build(f"{images.IMAGE}:minio", f"--build-arg=PROFILE={profile}", "--target=minio", context=context)
    version = run("podman", "run", "--rm", images.IMAGE, "--version").strip()
    passed(f"built {version} from {'the clone' if context == ROOT else 'a tarball'}")


def start_server(*options: str) -> None:
    ports = [f"--publish=127.0.0.1:{port}:{port}" for port in (9333, 8080, 8333)]
    common = ["--detach", "--name=dulse", f"--network={NETWORK}", "--volume=dulse:/data"]
    restrictions = ["--read-only", "--tmpfs=/state:mode=1777", "--cap-drop=all"]
    run("podman", "run", *common, *restrictions, *ports, *options, images.IMAGE)
    wait_until("the server is ready", lambda: [curl(f"http://127.0.0.1:{port}/readyz") for port in (9333, 8080, 8333)])


def remove_server() -> None:
    run("podman", "stop", "--time=60", "dulse")
    expect("the exit status", run("podman", "wait", "dulse").strip(), "0")
    run("podman", "rm", "dulse")


def check_single_server() -> None:
    run("podman", "network", "create", NETWORK)
    start_server()
    container_clients.readme_from_host("dulse")
    passed("the README's lines work from the host")
    container_clients.readme_from_container("dulse", NETWORK, "dulse")
    container_clients.put_and_get(NETWORK, "dulse")
    passed("the README's lines, `dulse put` and `dulse get` work from a second container")
    passed(f"the {len(container_clients.follow_links())} links of the pages work from the host")
    fid = run("podman", "exec", "dulse", "dulse", "put", "/usr/share/doc/dulse/LICENSE").split()[0]
    remove_server()

    start_server("--env=DULSE_ADVERTISE=files.invalid")
    expect("the earlier file", curl(f"http://127.0.0.1:8080/{fid}"), (ROOT / "LICENSE").read_text())
    curl("-F", f"file=@{ROOT}/LICENSE", "http://127.0.0.1:9333/submit")
    remove_server()
    passed("a new container has the volume's data, and takes uploads under a name that it cannot resolve")


def main() -> None:
    arguments = builds.argument_parser().parse_args()
    sandbox.enter(prepare)
    images.set_up_podman()
    build_images(arguments.profile)
    compose_files.start_engine()
    try:
        check_single_server()
        compose_files.check_minio()
        compose_files.check_cluster()
    finally:
        for name in run("podman", "ps", "--all", "--format={{.Names}}").split():
            start(name, "podman", "logs", name).wait()


if __name__ == "__main__":
    exit_on_failure(main)
