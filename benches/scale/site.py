"""The shapes of the clusters, and the servers and files that all of them share."""

import json
import socket
import struct
import threading
from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import cached_property
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from typing import Any

from tests.lab import ROOT
from tests.lab.clients import A
from tests.lab.clock import wait_for
from tests.lab.processes import run

Node = dict[str, Any]

# Every operation that names a service asks for this one. Its first instance alone has the tag `canary`.
SERVICE = "s0"
HOOK_PORT = 8000


@dataclass(frozen=True)
class Shape:
    # Without a size, all members are in one service.
    service_size: int | None = None
    has_host_names: bool = False
    # Whether the failure detector watches the long list, of which no member answers.
    is_unanswered: bool = False
    # With a size, most members are spread over topologies of that size.
    topology_size: int | None = None
    # With a number, there's a debounced hook for that many members, and its receiver is down.
    members_per_hook: int | None = None
    # A cluster in trouble only runs the operations with these labels, at a tenth of each size.
    trouble: tuple[str, ...] = ()

    def members(self, size: int) -> int:
        return max(size // 10, 3) if self.trouble else size

    def node(self, number: int, domain: str = "test") -> Node:
        """Returns an entry for the `file` strategy. Nothing is ever sent to it."""
        host = f"{number}.{domain}" if self.has_host_names else address(number)
        service = f"s{number // self.service_size}" if self.service_size else SERVICE
        attributes = dict(service=service, zone=f"eu-{number % 3}", tags="stable" if number else "canary")
        return dict(name=f"app@{host}", addresses=[f"{host}:80"], attributes=attributes)


STARTS = ("Start", "Restart")
# The page asks for `/v1/status`. The command `status` reads every topology, however little it prints.
OVERVIEWS = ("`/v1/services`", "`/metrics`", "Refreshing the page", "DNS answer")
SHAPES = {
    "one": Shape(),
    "many": Shape(service_size=10),
    "names": Shape(has_host_names=True),
    "unanswered": Shape(service_size=1, is_unanswered=True, trouble=(*STARTS, *OVERVIEWS, "`status`")),
    "topologies": Shape(topology_size=50, trouble=(*STARTS, *OVERVIEWS)),
    "hooks": Shape(members_per_hook=80, trouble=STARTS),
}


def address(number: int) -> str:
    return socket.inet_ntoa(struct.pack(">I", (10 << 24) + number + 1))


def write_list(file: Path, nodes: list[Node]) -> None:
    file.parent.mkdir(exist_ok=True)
    file.with_suffix(".new").write_text(json.dumps(nodes))
    file.with_suffix(".new").rename(file)


class Site:
    def __init__(self, directory: Path, program: Path, plugins: Path, programs: Path) -> None:
        self.directory = directory
        self.program = program
        self.plugins = plugins
        self.programs = programs
        self.resolver = Resolver(directory)
        self.hooks = HookServer()

    @cached_property
    def elixir_modules(self) -> Path:
        """Builds the Elixir package around the program."""
        package = self.directory / "cluster_host"
        run(ROOT / "scripts/elixir-package.sh", package, self.program)
        for plugin in self.plugins.glob("libstrategy_basic.*"):
            run("install", "-m", "644", plugin, package / "priv/plugins")
        run("env", f"HOME={self.directory}", "MIX_ENV=prod", "mix", "compile", cwd=package)
        return package / "_build/prod/lib/cluster_host/ebin"


class Resolver:
    """The system's name server. It holds back its answers until they're asked for, so lookups disturb no other figure."""

    def __init__(self, directory: Path) -> None:
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 53))
        self.lock = threading.Lock()
        # Both are by the label after the member's number, which is different for each daemon.
        self.allowed: Counter[str] = Counter()
        self.held: defaultdict[str, dict[str, tuple[bytes, Any]]] = defaultdict(dict)

        settings = directory / "resolv.conf"
        settings.write_text("nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
        run("mount", "--bind", settings, "/etc/resolv.conf")
        threading.Thread(target=self.serve, daemon=True).start()

    def answer(self, label: str, lookups: int) -> None:
        """Returns once this many of a daemon's lookups have been answered."""
        with self.lock:
            self.allowed[label] = lookups
            self.release(label)
        wait_for(f"{lookups} lookups", lambda: self.allowed[label] == 0, poll_seconds=0.01)

    def forget(self, label: str) -> None:
        with self.lock:
            self.held[label].clear()

    def serve(self) -> None:
        while True:
            query, client = self.socket.recvfrom(512)
            name_end = query.index(0, 12)
            question = query[12 : name_end + 5]
            number, label, *_ = [*labels(question), "", ""]
            is_address = number.isdigit() and struct.unpack_from(">H", query, name_end + 1) == (A,)
            response = query[:2] + struct.pack(">5H", 0x8580, 1, is_address, 0, 0) + question
            if not is_address:
                self.socket.sendto(response, client)
                continue

            record = struct.pack(">3HIH", 0xC00C, A, 1, 0, 4) + socket.inet_aton(address(int(number)))
            with self.lock:
                self.held[label][number] = (response + record, client)
                self.release(label)

    def release(self, label: str) -> None:
        while self.allowed[label] and self.held[label]:
            oldest = next(iter(self.held[label]))
            self.socket.sendto(*self.held[label].pop(oldest))
            self.allowed[label] -= 1


def labels(name: bytes) -> list[str]:
    length = name[0]
    return [name[1 : length + 1].decode(), *labels(name[length + 1 :])] if length else []


class HookServer:
    """Receives the hooks' requests, and queues the size of each body by path."""

    def __init__(self) -> None:
        self.received: defaultdict[str, Queue[int]] = defaultdict(Queue)
        received = self.received

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                self.send_response_only(204)
                self.end_headers()
                received[self.path].put(len(body))

        threading.Thread(
            target=ThreadingHTTPServer(("127.0.0.1", HOOK_PORT), Handler).serve_forever, daemon=True
        ).start()
