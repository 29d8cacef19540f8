"""Builds the image, and runs it and the compose files with Podman and runc.

    scripts/check container [--profile PROFILE] [PART ...]

    server     one server, and the image's settings
    cluster    compose.yml
    minio      compose-minio.yml, and the commands of the `minio` variant
    mc         that variant's `mc`
    setups     compose files that were written for MinIO; or one of minio_setups, by its name
    import     the volume of a real MinIO, and the way back

The image is compiled from this clone in the cargo profile PROFILE (release), or with DULSE built from a tarball of
that binary. Nothing is pulled: the base images are stand-ins made of this machine's programs.

Needs x86_64, root, micromamba, and Debian's podman, runc, netavark, aardvark-dns, catatonit, iptables, iproute2,
busybox-static, musl, haproxy, openssl and curl.
"""

import http.server
import ssl
import threading
from collections.abc import Callable
from functools import partial

import builds
import compose_files
import conda_channel
import container_clients
import images
import mc_in_image
import minio_image
import minio_volume
import sandbox
from commands import ROOT, curl, exit_on_failure, expect, passed, run, start, use_conda_packages, wait_until

from process import ScriptError
from programs import CONDA_PACKAGES

NETWORK = "applications"


def prepare(profile: str) -> None:
    use_conda_packages("docker-compose=5.5.1", CONDA_PACKAGES["minio"], CONDA_PACKAGES["mc"])
    conda_channel.download()
    if binary := builds.prebuilt():
        builds.package(binary)
    else:
        builds.forget_own_crates(profile)
        run("cargo", "fetch", "--locked", cwd=ROOT)


def build_images(profile: str) -> None:
    images.build(images.IMAGE, f"--build-arg=PROFILE={profile}", context=builds.context())
    images.alpine_stand_in()
    conda_channel.micromamba_stand_in()
    build_minio_variant(profile, images.MINIO_VARIANT)
    version = run("podman", "run", "--rm", images.IMAGE, "--version").strip()
    passed(f"built {version} from {'a tarball' if builds.prebuilt() else 'the clone'}")


def build_minio_variant(profile: str, tag: str) -> None:
    images.build_minio_variant(tag, f"--build-arg=PROFILE={profile}", context=builds.context())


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


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()


def check_settings() -> None:
    """On the sandbox's own network, where the image has the host's address."""
    address = sandbox.HOST_ADDRESS
    for flags in (["--ip", address], ["--peers", address]):
        secret = "dulse cluster new-secret /data/secret"
        script = f"{secret} && exec dulse server --cluster-secret-file /data/secret {' '.join(flags)}"
        options = ["--detach", "--name=dulse", "--network=host", "--entrypoint=sh"]
        run("podman", "run", *options, images.IMAGE, "-c", script)
        wait_until("the server is ready", lambda: curl(f"http://{address}:8333/readyz"))
        expect("the advertised address", f'"{address}:8080"' in curl(f"http://{address}:9333/dir/status"), True)
        remove_server()
    passed("`--ip` and `--peers` override the image's addresses")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(images.OWN_CA, images.OWN_CA_KEY)
    with http.server.HTTPServer(("127.0.0.1", 0), Webhook) as webhook:
        webhook.socket = context.wrap_socket(webhook.socket, server_side=True)
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        run("podman", "run", "--detach", "--name=dulse", "--network=host", images.IMAGE)
        wait_until("the server is ready", lambda: curl("http://127.0.0.1:8333/readyz"))
        target = ["podman", "exec", "dulse", "dulse", "s3", "target"]
        run(*target, "add", "hook", f"--webhook=https://127.0.0.1:{webhook.server_port}/")
        run(*target, "test", "hook")
        webhook.shutdown()
    remove_server()
    passed("the image trusts its base image's CA certificates")


def select(names: list[str], profile: str) -> list[Callable[[], None]]:
    setups = {setup.name: partial(minio_image.check_setup, setup) for setup in minio_image.SHAPES}
    parts: dict[str, list[Callable[[], None]]] = {
        "server": [check_single_server, check_settings],
        "minio": [compose_files.check_minio, minio_image.check_refusals, minio_image.check_former_command],
        "mc": [partial(mc_in_image.check, partial(build_minio_variant, profile))],
        "setups": list(setups.values()),
        "import": [minio_volume.check],
        "cluster": [compose_files.check_cluster],
    }
    if unknown := set(names) - {*parts, *setups}:
        raise ScriptError(f"unknown part {min(unknown)!r}: choose from {', '.join([*parts, *setups])}")
    return [step for name in names or parts for step in parts.get(name) or [setups[name]]]


def main() -> None:
    parser = builds.argument_parser()
    parser.add_argument("parts", nargs="*", metavar="PART")
    arguments = parser.parse_intermixed_args()
    steps = select(arguments.parts, arguments.profile)
    sandbox.enter(partial(prepare, arguments.profile))
    images.set_up_podman()
    build_images(arguments.profile)
    compose_files.start_engine()
    try:
        for step in steps:
            step()
    finally:
        for name in run("podman", "ps", "--all", "--format={{.Names}}").split():
            start(name, "podman", "logs", name).wait()


if __name__ == "__main__":
    exit_on_failure(main)
