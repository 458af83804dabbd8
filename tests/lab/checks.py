"""Runs a machine with 256 checked services, and fails if a healthy one goes down.

Each case has one kind of check, and restarts the daemon halfway. In every second case, half of the checks hang. A second
daemon watches, and times how soon it learns of a killed application and of a role's failover.
"""

import argparse
import json
import random
import re
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from statistics import median

from tests.lab.clients import explain, request
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.network import address
from tests.lab.options import daemon_parser
from tests.lab.processes import end, in_parallel, isolate, raise_file_limit, run
from tests.lab.tables import table

WATCHER, MACHINE = 0, 1
SERVICES = 256
FIRST_PORT = 9000
TIMED_PORT = 8080
COMMON = f'cluster = "lab"\nsecret = "{"ab" * 32}"\nseeds = ["{address(WATCHER)}"]\n'
# Each kind's check, given the service's `port`, and `code`, which makes a command hang or not.
CHECKS = {
    "http": 'http = "/health"',
    "https": 'http = "https://127.0.0.1:{port}/health", ca_file = "{directory}/web.pem"',
    "tcp": 'tcp = "127.0.0.1:{port}"',
    "exec": 'exec = ["sh", "-c", "{code}"], interval = "10s"',
}
# Takes a certificate's path or nothing, and the ports. A negative port accepts nobody, so its clients hang.
APPLICATION = r"""
import asyncio, socket, ssl, sys

class Health(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")

tls = None
if sys.argv[1]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(sys.argv[1] + ".pem", sys.argv[1] + ".key")
loop, frozen = asyncio.new_event_loop(), []
for port in map(int, sys.argv[2:]):
    if port > 0:
        loop.run_until_complete(loop.create_server(Health, "0.0.0.0", port, ssl=tls))
    else:
        frozen += [socket.create_server(("", -port), backlog=0), socket.create_connection(("127.0.0.1", -port))]
print(flush=True)
loop.run_forever()
"""


@dataclass
class Result:
    false_downs: int = 0
    hanging_up: int = 0
    # The seconds of each trial.
    http_kills: list[float] = field(default_factory=list)
    command_kills: list[float] = field(default_factory=list)
    failovers: list[float] = field(default_factory=list)


def main() -> int:
    parser = daemon_parser(__doc__)
    parser.add_argument("--kinds", nargs="+", choices=CHECKS, default=list(CHECKS))
    parser.add_argument("--seconds", type=float, default=300, help="how long each case runs")
    options = parser.parse_args()
    isolate()
    raise_file_limit()

    lines, has_failed = [], False
    for hangs in (False, True):
        results = in_parallel(measure, [(kind, hangs, options) for kind in options.kinds])
        for kind, result in zip(options.kinds, results):
            times = map(cell, (result.http_kills, result.command_kills, result.failovers))
            lines.append([kind + ", half hanging" * hangs, str(result.false_downs), str(result.hanging_up), *times])
            has_failed |= bool(result.false_downs or result.hanging_up)
    header = ["Checks", "False `down`", "Hanging, but `up`", "Kill, `http`", "Kill, `exec`", "Failover"]
    print(table(header, lines), "Times are the median and the worst.", sep="\n\n")
    return int(has_failed)


def cell(seconds: list[float]) -> str:
    return f"{median(seconds):.2f} s, {max(seconds):.2f} s"


def measure(kind: str, hangs: bool, options: argparse.Namespace) -> Result:
    result = Result()
    with Site(kind, hangs, options) as site:
        for has_restarted in (False, True):
            if has_restarted:
                site.restart()
            until = now() + options.seconds / 2
            while now() < until:
                result.http_kills.append(site.kill_application())
                result.command_kills.append(site.kill_worker())
                result.failovers.append(site.fail_over())

        logs = "".join((site.home(machine) / "log").read_text() for machine in (WATCHER, MACHINE))
        result.false_downs = len(re.findall(r"node (?:down|left) .*node=healthy-", logs))
        result.hanging_up = len(re.findall(r"node up .*node=hanging-", logs))
    return result


class Site(Cluster):
    """Besides the services that only add load, the machine has `web` and `worker`, which take turns at a role."""

    poll_seconds = 0.01
    tolerated = (OSError,)

    def __init__(self, kind: str, hangs: bool, options: argparse.Namespace) -> None:
        super().__init__(2, parent="/dev/shm")
        self.options = options
        key, certificate = self.directory / "web.key", self.directory / "web.pem"
        request_options = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1".split()
        run("openssl", "req", "-x509", *request_options, "-keyout", key, "-out", certificate)

        self.config = COMMON
        ports = []
        for port in range(FIRST_PORT, FIRST_PORT + SERVICES - 2):
            is_hanging = hangs and port % 2 == 1
            check = CHECKS[kind].format(port=port, directory=self.directory, code="sleep 60" if is_hanging else "true")
            self.config += f"services.{'hanging' if is_hanging else 'healthy'}-{port}"
            self.config += f" = {{ port = {port}, check = {{ {check} }} }}\n"
            ports.append(-port if is_hanging else port)
        self.config += f'[services.web]\nport = {TIMED_PORT}\ncheck.http = "/health"\n{self.role("web")}'
        self.config += f"[services.worker]\ncheck.exec = {self.test_file('running')}\n{self.role('worker')}"
        self.write("running", "")
        self.primary = self.write("web", "")

        self.serve(ports, self.directory / "web" if kind == "https" else "")
        self.application = self.serve([TIMED_PORT])
        self.start(WATCHER, COMMON)
        self.daemon = self.start(MACHINE, self.config)
        self.wait_until("the services", lambda: self.count_up() == sum(port > 0 for port in ports) + 2)

    def test_file(self, name: str) -> str:
        return json.dumps(["test", "-e", str(self.directory / name)])

    def role(self, service: str) -> str:
        return f"roles.primary.exec = {self.test_file(service)}\n"

    def serve(self, ports: list[int], certificate: object = "") -> subprocess.Popen:
        command = [sys.executable, "-c", APPLICATION, *map(str, [certificate, *ports])]
        process = self.spawn(command, MACHINE, stdout=subprocess.PIPE)
        process.stdout.readline()
        return process

    def start(self, machine: int, config: str) -> subprocess.Popen:
        self.home(machine).mkdir(exist_ok=True)
        with (self.home(machine) / "log").open("a") as log:
            return self.start_daemon(machine, self.options, config, machine=machine, stderr=log)

    def restart(self) -> None:
        self.daemon.terminate()
        self.daemon.wait()
        self.daemon = self.start(MACHINE, self.config)

    def count_up(self) -> int:
        services = json.loads(request(self.api(WATCHER), "/v1/services"))["services"]
        return sum(it["up"] for it in services if it["name"] != "cluster-host")

    def member(self, service: str) -> dict:
        return explain(self.api(WATCHER), f"{service}@{address(MACHINE)}").get("member", {})

    def time(self, action: Callable[[], object], service: str, condition: Callable[[dict], bool]) -> float:
        """Returns how long the watcher takes to see an action's effect on a service."""
        # The random part keeps the trials from falling in step with a check.
        time.sleep(2 + random.random())
        began = now()
        action()
        self.wait_until(f"a change of {service}", lambda: condition(self.member(service)))
        return now() - began

    def wait_up(self, service: str) -> None:
        self.wait_until(service, lambda: self.member(service).get("state") == "up")

    def kill_application(self) -> float:
        seconds = self.time(lambda: end(self.application), "web", is_down)
        self.application = self.serve([TIMED_PORT])
        self.wait_up("web")
        return seconds

    def kill_worker(self) -> float:
        seconds = self.time((self.directory / "running").unlink, "worker", is_down)
        self.write("running", "")
        self.wait_up("worker")
        return seconds

    def fail_over(self) -> float:
        old = self.primary
        self.primary = old.with_name("worker" if old.name == "web" else "web")
        return self.time(lambda: old.rename(self.primary), self.primary.name, is_primary)


def is_down(member: dict) -> bool:
    return member.get("state") == "down"


def is_primary(member: dict) -> bool:
    return member.get("attributes", {}).get("roles") == "primary"


if __name__ == "__main__":
    sys.exit(main())
