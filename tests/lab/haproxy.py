"""The guide's HAProxy recipe, an application to put behind it, and requests through it."""

import http.client
import http.server
import socketserver
import struct
import threading
from contextlib import suppress

from tests.lab import ROOT
from tests.lab.cluster import Cluster

# The port on which the recipe listens.
PROXY_PORT = 8001
# A DNS query for the addresses of the `web` service.
QUERY = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + b"\3web\7service\6consul\0" + struct.pack(">2H", 1, 1)
# Often enough to measure how long a wait takes.
POLL_SECONDS = 0.005
REQUEST_SECONDS_MAX = 0.3


def haproxy_recipe():
    recipe = (ROOT / "docs/guides/proxies.md").read_text().split("```haproxy\n")[1].split("```")[0]
    return "global\n maxconn 200\n" + recipe.replace("cluster.internal", "consul")


def succeeds(port, timeout=REQUEST_SECONDS_MAX):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    try:
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def start_haproxy(cluster: Cluster, port: int, config: str) -> None:
    """Starts HAProxy on the first machine, and waits until a request succeeds."""
    cluster.spawn(["haproxy", "-db", "-f", cluster.write(f"{port}.cfg", config)], 0)
    with cluster.network.inside(0):
        cluster.wait_until("HAProxy", lambda: succeeds(port))


def start_application(cluster: Cluster, machine: int) -> None:
    with cluster.network.inside(machine):
        server = socketserver.ThreadingTCPServer(("", 8080), Application)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()


class Application(http.server.BaseHTTPRequestHandler):
    def handle(self):
        # The checks of HAProxy reset their connections.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()
