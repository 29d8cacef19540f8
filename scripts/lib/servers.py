"""Free ports, and requests to the servers that the scripts start."""

import http.client
import json
import random
import socket
import ssl
import sys

from process import ScriptError


def say(text):
    """A line for people, on stderr, at once."""
    print(text, file=sys.stderr, flush=True)


def free_port():
    """A port that is free, and so is the one 10,000 above it, both below the kernel's own range."""
    while True:
        port = random.randrange(12000, 22000)
        if all(_is_free(p) for p in (port, port + 10000)):
            return port


def _is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def connection_to(address: str, timeout: float, tls: ssl.SSLContext | None) -> http.client.HTTPConnection:
    host, port = address.rsplit(":", 1)
    if tls:
        return http.client.HTTPSConnection(host, int(port), timeout=timeout, context=tls)
    return http.client.HTTPConnection(host, int(port), timeout=timeout)


def request(address, method, path, body=None, headers=None, timeout=60, tls=None):
    """One request on its own connection: (status, headers, body)."""
    connection = connection_to(address, timeout, tls)
    try:
        connection.request(method, path, body=body, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()
    finally:
        connection.close()


def get_json(address, path, timeout=60, tls=None):
    """The JSON body of a GET that must succeed."""
    status, _, body = request(address, "GET", path, timeout=timeout, tls=tls)
    if status != 200:
        raise ScriptError(f"GET http://{address}{path}: {status} {body[:200]!r}")
    return json.loads(body)


def can_assign(master):
    status, _, body = request(master, "GET", "/dir/assign", timeout=15)
    return status == 200 and b'"fid"' in body


def assign(server, count):
    """The fids of one assign, spelled out: same volume and cookie, keys in sequence. Those that are to
    be written at another volume server are passed over."""
    path = f"/dir/assign?count={count}&dataNode={server.volume}"
    answer = get_json(server.master, path)
    while answer["url"] != server.volume:
        answer = get_json(server.master, path)
    volume, rest = answer["fid"].split(",")
    key, cookie = int(rest[:-8], 16), rest[-8:]
    return [f"{volume},{_key_hex(key + n)}{cookie}" for n in range(int(answer["count"]))]


def _key_hex(key):
    text = f"{key:x}"
    return text if len(text) % 2 == 0 else "0" + text
