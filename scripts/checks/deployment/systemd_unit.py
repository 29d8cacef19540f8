"""Runs the tarball's unit under this machine's systemd, in a container, and reloads it."""

import json
import os
import ssl
from pathlib import Path

import images
from commands import SCRATCH, curl, expect, passed, run, wait_until

SETTINGS = SCRATCH / "etc-dulse"
USER_ID = 999
TLS_VARIABLES = """\
DULSE_TLS_CERT_FILE=/etc/dulse/cert.pem
DULSE_TLS_KEY_FILE=/etc/dulse/key.pem
DULSE_TLS_CA_FILE=/etc/dulse/ca.pem
"""
# systemd gets no units but ours and an empty target, and no generators.
BOOT = f"""
echo dulse:x:{USER_ID}:{USER_ID}::/var/lib/dulse:/bin/false >>/etc/passwd
echo dulse:x:{USER_ID}: >>/etc/group
mkdir -p /units /var/tmp
echo '[Unit]' >/units/sysinit.target
export SYSTEMD_UNIT_PATH=/units:/usr/local/lib/systemd/system SYSTEMD_GENERATOR_PATH=/none
exec /lib/systemd/systemd --unit=sysinit.target --default-standard-output=null
"""
PIXEL_GIF = b"GIF89a\1\0\1\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\1\0\1\0\0\2\2D\1\0;"
NEW_CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]


def check(prefix: Path) -> None:
    """`prefix` is the unpacked tarball."""
    _boot(prefix)
    _systemctl("start", "dulse")
    wait_until("the server is ready", lambda: curl("http://127.0.0.1:8333/readyz"))
    process = _main_process()
    _systemctl("reload", "dulse")
    wait_until("the server is ready", lambda: curl("http://127.0.0.1:8333/readyz"))
    expect("the process after a reload without TLS", _main_process(), process)
    passed("systemd starts the unit, and a server without TLS survives `systemctl reload`")

    (SCRATCH / "pixel.gif").write_bytes(PIXEL_GIF)
    upload = json.loads(curl("-F", f"file=@{SCRATCH}/pixel.gif", "http://127.0.0.1:9333/submit"))
    curl("--output", SCRATCH / "thumbnail", f"http://{upload['fileUrl']}?width=100&format=webp")
    expect("the thumbnail's format", (SCRATCH / "thumbnail").read_bytes()[8:12], b"WEBP")
    passed("an image worker runs in the unit's sandbox")

    run(*NEW_CERTIFICATE, "-subj", "/CN=CA", "-keyout", "ca.key", "-out", "ca.pem", cwd=SETTINGS)
    _issue_certificate()
    (SETTINGS / "dulse.env").write_text(TLS_VARIABLES)
    _systemctl("restart", "dulse")
    wait_until("TLS works", lambda: curl("--cacert", SETTINGS / "ca.pem", "https://127.0.0.1:8333/readyz"))
    process, renewed = _main_process(), _issue_certificate()
    _systemctl("reload", "dulse")
    wait_until(
        "every port has the new certificate",
        lambda: all(ssl.get_server_certificate(("127.0.0.1", port)) == renewed for port in (9333, 8080, 8333)),
    )
    expect("the process after a reload", _main_process(), process)
    _systemctl("stop", "dulse")
    passed("after `systemctl reload`, the same process serves a renewed certificate")

    (SETTINGS / "dulse.env").write_text("DULSE_CONFIG=/etc/dulse/dulse.toml\n")
    (SETTINGS / "dulse.toml").write_text("dir = '/srv/dulse'\n")
    fresh = f"rm -r /var/lib/dulse/*; mkdir -p /srv/dulse; chown {USER_ID} /srv/dulse"
    run("podman", "exec", "systemd", "sh", "-ec", fresh)
    _systemctl("start", "dulse")
    wait_until("the server is ready", lambda: curl("http://127.0.0.1:8333/readyz"))
    run("podman", "exec", "systemd", "test", "-d", "/srv/dulse/master")
    _systemctl("stop", "dulse")
    passed("the configuration file's `dir` overrides the unit's")


def _boot(prefix: Path) -> None:
    images.set_up_podman()
    SETTINGS.mkdir()
    mounts = [*images.machine_mounts(), f"--volume={prefix}:/machine/usr/local:ro", f"--volume={SETTINGS}:/etc/dulse"]
    options = ["--detach", "--tty", "--name=systemd", "--systemd=always", "--network=host", *mounts]
    run("podman", "run", *options, images.CLIENT_IMAGE, "sh", "-ec", BOOT)
    wait_until("systemd runs", lambda: _systemctl("is-active", "sysinit.target"))


def _systemctl(*arguments: str) -> str:
    return run("podman", "exec", "systemd", "systemctl", *arguments)


def _main_process() -> str:
    return _systemctl("show", "--property=MainPID", "dulse")


def _issue_certificate() -> str:
    files = ["-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", "key.pem", "-out", "cert.pem"]
    extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    run(*NEW_CERTIFICATE, "-subj", "/CN=dulse", *files, *extensions, cwd=SETTINGS)
    os.chown(SETTINGS / "key.pem", USER_ID, USER_ID)
    return (SETTINGS / "cert.pem").read_text()
