"""Clients of a daemon's API and DNS. The command line would need a process for each request."""

import http.client
import json
import socket
import struct
from collections.abc import Iterator
from contextlib import closing

A, SOA = 1, 6
REQUEST_SECONDS_MAX = 10
STREAM_SECONDS_MAX = 120


def request(
    server: int | str,
    path: str,
    body: object = None,
    method: str = "GET",
    token: str = "",
    seconds: float | None = REQUEST_SECONDS_MAX,
) -> bytes:
    """Asks a port on loopback, or `unix:PATH`. Any status but 200 is an `OSError`."""
    headers = {"authorization": f"Bearer {token}"} if token else {}
    if body:
        headers["content-type"] = "application/json"
    port = server if isinstance(server, int) else None
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=seconds)) as connection:
        if isinstance(server, str):
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(seconds)
            connection.sock.connect(server.removeprefix("unix:"))
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        if response.status != http.client.OK:
            raise OSError(f"{path}: status {response.status}")
        return response.read()


def explain(api: str, node: str) -> dict:
    """Returns what a daemon knows about a node, which is empty if it doesn't answer."""
    try:
        return json.loads(request(api, f"/v1/members/{node}"))
    except OSError:
        return {}


def read_stream(port: int, path: str) -> Iterator[bytes]:
    """Yields the complete `data` line of each server-sent event."""
    with socket.create_connection(("127.0.0.1", port), STREAM_SECONDS_MAX) as client:
        client.sendall(f"GET {path} HTTP/1.0\r\nhost: 127.0.0.1:{port}\r\n\r\n".encode())
        yield from (line for line in client.makefile("rb") if line.startswith(b"data: ") and line.endswith(b"\n"))


def count_answers(port, name, kind=A):
    """Sends a query with EDNS, without which Consul returns only three records."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in f"{name}.service.consul.".split("."))
    opt = struct.pack(">BHHIH", 0, 41, 1232, 0, 0)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(REQUEST_SECONDS_MAX)
        client.connect(("127.0.0.1", port))
        client.send(struct.pack(">6H", 1, 0, 1, 0, 0, 1) + labels + struct.pack(">2H", kind, 1) + opt)
        return struct.unpack_from(">H", client.recv(4096), 6)[0]
