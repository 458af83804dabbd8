"""Several services behind HAProxy, requests to all of them, and a record of what DNS has listed meanwhile."""

import http.client
import itertools
import socket
import socketserver
import struct
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from tests.lab.clock import repeating
from tests.lab.cluster import Cluster
from tests.lab.haproxy import PROXY_PORT, Application, haproxy_recipe, start_haproxy
from tests.lab.network import address

# The machine with HAProxy.
PROXY = 0
DNS_PORT = 8600
SERVER_FAILURE = 2
# HAProxy listens this far above a service's own port.
PROXY_OFFSET = 1000
REQUEST_SECONDS = 0.02
REQUEST_SECONDS_MAX = 10

# A service, and the machine that it runs on.
Instance = tuple[str, int]


def start_instance(cluster: Cluster, machine: int, port: int) -> None:
    class Numbered(Application):
        def do_GET(self) -> None:
            super().do_GET()
            self.wfile.write(str(machine).encode())

    with cluster.network.inside(machine):
        server = socketserver.ThreadingTCPServer(("", port), Numbered)
    # With the default backlog of 5, the kernel drops connections under load, and they're only repeated after a second.
    server.socket.listen(128)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()


def start_proxy(cluster: Cluster, ports: Mapping[str, int]) -> None:
    """Starts HAProxy with the guide's recipe for each service."""
    common, listener = haproxy_recipe().split("listen web")
    config = common
    for service, port in ports.items():
        own = listener.replace("_web.", f"_{service}.").replace(f":{PROXY_PORT}", f":{port + PROXY_OFFSET}")
        config += f"listen {service}{own.replace(' 128 ', ' 4 ')}"
    start_haproxy(cluster, min(ports.values()) + PROXY_OFFSET, config)
    with cluster.network.inside(PROXY):
        cluster.wait_until("all services", lambda: all(fetch(port) is not None for port in ports.values()))


def fetch(port: int) -> int | None:
    """Sends a request through HAProxy, and returns the machine that has answered it."""
    with closing(
        http.client.HTTPConnection("127.0.0.1", port + PROXY_OFFSET, timeout=REQUEST_SECONDS_MAX)
    ) as connection:
        try:
            connection.request("GET", "/")
            response = connection.getresponse()
            return int(response.read()) if response.status == http.client.OK else None
        except (OSError, http.client.HTTPException):
            return None


@contextmanager
def load(cluster: Cluster, ports: Mapping[str, int]) -> Iterator[Counter]:
    """Sends requests to all services. At the end, the counter has their instances, with the machine `None` for failures."""
    answers, results = Counter(), []
    services = itertools.cycle(ports)

    def send(service: str) -> tuple[str, int | None]:
        return service, fetch(ports[service])

    with ThreadPoolExecutor(64, initializer=cluster.network.machines[PROXY].enter) as pool:
        with repeating(lambda: results.append(pool.submit(send, next(services))), REQUEST_SECONDS):
            yield answers
    answers.update(result.result() for result in results)


def resolve(cluster: Cluster, machine: int, service: str) -> set[Instance] | None:
    """Returns the instances that a machine's DNS server lists, or `None` if it has no answer."""
    name = b"".join(bytes([len(label)]) + label.encode() for label in f"{service}.service.consul.".split("."))
    with cluster.network.inside(machine), socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(REQUEST_SECONDS_MAX)
        try:
            client.connect(("127.0.0.1", DNS_PORT))
            client.send(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + name + struct.pack(">2H", 1, 1))
            response = client.recv(512)
        except OSError:
            return None
    if response[3] & 0xF == SERVER_FAILURE:
        return None
    return {(service, it) for it in cluster.network.nodes if b"\0\4" + socket.inet_aton(address(it)) in response}
