"""Runs the compose files with Docker Compose, against Podman's Docker API."""

import json
import os
from pathlib import Path

import container_clients
import images
from commands import DEPLOY, ROOT, curl, expect, passed, run, start, wait_until

SOCKET = Path("/run/podman.sock")
SERVERS = [f"dulse-dulse{number}-1" for number in (1, 2, 3)]
NETWORK = "dulse_default"
README = ROOT / "README.md"


def start_engine() -> None:
    start("podman", "podman", "system", "service", "--time=0", f"unix://{SOCKET}")
    wait_until("Podman listens", SOCKET.exists)
    os.environ["DOCKER_HOST"] = f"unix://{SOCKET}"


def check_cluster() -> None:
    command = 'CMD ["haproxy", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'
    images.stand_in("docker.io/library/haproxy:lts-alpine", ["haproxy"], "USER 99", command)
    _compose("compose.yml", "up", "--detach")
    _wait_until_healthy()
    container_clients.readme_from_container(SERVERS[0], NETWORK, "dulse")
    container_clients.put_and_get(NETWORK, "dulse")
    run("podman", "exec", SERVERS[0], "dulse", "put", "/etc/passwd")
    passed("compose.yml serves other containers")

    link = _upload()
    token = run("podman", "exec", SERVERS[0], "cat", "/secret/admin.token").strip()
    status = ["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-X", "DELETE"]
    expect("the status of a delete by a link", run(*status, link), "403")
    on_master = "http://127.0.0.1:9333/" + link.rpartition("/")[2]
    expect("the status with the admin token", run(*status, "-H", f"Authorization: Bearer {token}", on_master), "202")
    passed("only the admin token deletes a file")

    urls = [_upload() for _ in range(30)]
    for index, server in enumerate(SERVERS):
        run("podman", "stop", "--time=0", server)
        wait_until("an upload succeeds", _upload)
        wait_until("every fileUrl works", lambda: all(curl(url) == README.read_text() for url in urls))
        container_clients.readme_from_host(SERVERS[index - 1])
        run("podman", "start", server)
        _wait_until_healthy()
        passed(f"with {server} killed, the README's lines and {len(urls)} earlier fileUrls work")

    pages = container_clients.follow_links()
    for number in (1, 2, 3):
        page = f"http://127.0.0.1:808{number}/ui"
        expect(f"{page} is linked, and shows its server", page in pages and f"dulse{number}:8080" in curl(page), True)
    passed(f"the {len(pages)} links of the pages work from the host")
    _compose("compose.yml", "down", "--volumes")


def check_minio() -> None:
    password = os.environ["MINIO_ROOT_PASSWORD"] = "password-of-the-check"
    _compose("compose-minio.yml", "up", "--detach")
    container = _compose("compose-minio.yml", "ps", "--quiet").strip()
    wait_until("`mc ready` succeeds", lambda: run("podman", "exec", container, "mc", "ready", "local"))
    run("podman", "healthcheck", "run", container)
    keys = os.environ | {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": password}
    copy = ["aws", "--endpoint-url=http://127.0.0.1:9000", "s3", "cp"]
    run(*copy, README, "s3://uploads/", env=keys)
    expect("the object", run(*copy, "s3://uploads/README.md", "-", env=keys), README.read_text())
    _compose("compose-minio.yml", "down", "--volumes")
    passed("compose-minio.yml passes its health checks, and stores an object")


def _compose(file: str, *arguments: str) -> str:
    return run("docker-compose", "--file", DEPLOY / file, *arguments)


def _upload() -> str:
    return f"http://{json.loads(curl('-F', f'file=@{README}', 'http://127.0.0.1:9333/submit'))['fileUrl']}"


def _wait_until_healthy() -> None:
    run("podman", "exec", SERVERS[0], "dulse", "cluster", "wait", "--healthy", "--servers=3", "--timeout=3m")
    wait_until("the health checks pass", lambda: [run("podman", "healthcheck", "run", each) for each in SERVERS])
    wait_until("the balancer is ready", lambda: [curl(f"http://127.0.0.1:{port}/readyz") for port in (9333, 8333)])
    wait_until(
        "the balancer has found every server",
        lambda: all(f"dulse{number}:8080" in curl(f"http://127.0.0.1:808{number}/ui") for number in (1, 2, 3)),
    )
