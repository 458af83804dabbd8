"""Measures what a machine's services cost it, with one daemon or with one Consul client.

Each machine is a network namespace, and each service has an HTTP check per second. Consul's three servers have
machines of their own.
"""

import argparse
import base64
import http.client
import json
import os
import random
import re
import signal
import subprocess
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median

from benches.detector.setups import TUNED
from tests.lab.clients import read_stream, request
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.network import address, neighbours_max
from tests.lab.options import daemon_parser
from tests.lab.processes import cpu_seconds, end, in_parallel, isolate, memory_of, raise_file_limit
from tests.lab.tables import marked, table

API_PORT = 8500
FIRST_PORT = 9000
CONSUL_SERVERS = 3
TRIALS = 5
SETTLE_SECONDS = 20
DRAIN_SETTLE_SECONDS = 3
# Clusters up to this size run at once, and so under the same conditions. Larger ones would overload two cores.
SHARING_MACHINES_MAX = 5
# The service whose files are saved while the cluster runs.
ADDED = "added"
# Answers on the ports in its arguments. For each line of input, it prints how many requests it has had.
APPLICATION = r"""
import asyncio, os, sys
requests = 0

class Health(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport, self.received = transport, b""

    def data_received(self, data):
        global requests
        *heads, self.received = (self.received + data).split(b"\r\n\r\n")
        requests += len(heads)
        self.transport.write(len(heads) * b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")

loop = asyncio.new_event_loop()
for port in sys.argv[1:]:
    loop.run_until_complete(loop.create_server(Health, "0.0.0.0", int(port)))
loop.add_reader(0, lambda: print(requests, flush=True) if os.read(0, 1) else loop.stop())
loop.run_forever()
"""

# A figure is one number, or a number for each trial.
Figures = dict[str, list[float]]


@dataclass(frozen=True)
class Shape:
    machines: int
    services: int
    # The largest acceptable value of each figure that depends on the shape.
    goals: dict[str, float]
    setups: tuple[str, ...] = ("daemon", "consul", "tuned")
    # Whether only the cold start is measured, to show that this many services form at all.
    only_starts: bool = False

    def title(self) -> str:
        return f"{self.machines} machines with {self.services} service{'s' * (self.services > 1)} each"


@dataclass(frozen=True)
class Result:
    figures: Figures
    # Why the remaining figures are missing.
    failure: str | None


SHAPES = {
    "5x10": Shape(5, 10, dict(start_packets=75, memory=3.5, cpu=4)),
    "5x100": Shape(5, 100, dict(start_packets=120, memory=9, cpu=15, drained_cpu=20, instructions=90)),
    "100x10": Shape(100, 10, dict(start_packets=850, memory=10, cpu=5), ("daemon", "consul")),
    # The largest cluster that forms on two cores.
    "200x1": Shape(200, 1, dict(start=120), ("daemon",), only_starts=True),
}
COMMON_GOALS = dict(processes=1, packets=5, start_downs=0, save=1, power_loss=1.5)
# Each figure's label and format.
ROWS = {
    "processes": ("Processes", "{:.0f}"),
    "memory": ("Anonymous memory", "{:.1f} MiB"),
    "cpu": ("CPU time per second", "{:.1f} ms"),
    "drained_cpu": ("The same with all services drained", "{:.1f} ms"),
    "checks": ("Health checks per second", "{:.1f}"),
    "packets": ("Packets sent per second", "{:.1f}"),
    "start_packets": ("Cold start: packets sent", "{:,.0f}"),
    "start": ("Cold start: duration", "{:.1f} s"),
    "start_downs": ("Cold start: false `down` reports", "{:,.0f}"),
    "instructions": ("Instructions for a new daemon to learn the services of four machines", "{:.0f} million"),
    "save": ("Saved file, until it's an endpoint everywhere: median, worst", "{:.2f} s"),
    "power_loss": ("Power loss, until all survivors report it: median, worst", "{:.1f} s"),
    "server_memory": ("Each of three servers: anonymous memory", "{:.1f} MiB"),
    "server_cpu": ("Each of three servers: CPU time per second", "{:.1f} ms"),
    "server_packets": ("Each of three servers: packets sent per second", "{:.1f}"),
}


def main() -> int:
    parser = daemon_parser(__doc__)
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES), help="machines x services")
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    parser.add_argument("--rest-seconds", type=float, default=20, help="how long to measure the cost at rest")
    options = parser.parse_args()
    shapes = [SHAPES[name] for name in options.shapes]

    # Every machine may need an entry for every other one.
    entries = (max(shape.machines for shape in shapes) + CONSUL_SERVERS) ** 2
    if neighbours_max() < entries:
        settings = " ".join(f"net.ipv4.neigh.default.gc_thresh{level}={2 * entries}" for level in (2, 3))
        sys.exit(f"error: the ARP table is too small; run: sysctl -w {settings}")
    isolate()
    raise_file_limit()

    has_failed = False
    for shape in shapes:
        setups = [name for name in options.setups if name in shape.setups]
        if not setups:
            continue
        jobs = [(name, shape, options) for name in setups]
        batches = [jobs] if shape.machines <= SHARING_MACHINES_MAX else [[job] for job in jobs]
        measured = [result for batch in batches for result in in_parallel(measure, batch)]
        results = dict(zip(setups, measured))
        print(report(shape, results), end="\n\n", flush=True)
        has_failed |= "daemon" in results and results["daemon"].failure is not None
    return int(has_failed)


def measure(setup: str, shape: Shape, options: argparse.Namespace) -> Result:
    """Runs the steps on a new cluster. If one times out, the figures of the earlier ones still count."""
    figures: Figures = {}
    with SETUPS[setup](shape, options) as site:
        try:
            for step in [cold_start] if shape.only_starts else [cold_start, rest, drained, changes, newcomer]:
                for name, values in step(site):
                    figures[name] = values
                load = f"load average {os.getloadavg()[0]:.1f}"
                print(f"{shape.title()}, {setup}: {step.__name__} is done, {load}", file=sys.stderr)
        except TimeoutError as error:
            return Result(figures, str(error))
    return Result(figures, None)


def cold_start(site: "Site") -> Iterator[tuple[str, list[float]]]:
    site.start_servers()
    began = now()
    for machine in site.machines:
        site.start_agent(machine)
    site.wait_for_services(site.machines, site.shape.machines * site.shape.services)
    yield "start", [now() - began]
    yield "start_packets", [mean(map(packets_sent, site.agents.values()))]
    if isinstance(site, Daemons):
        yield "start_downs", [sum(map(site.count_downs, site.machines))]


def rest(site: "Site") -> Iterator[tuple[str, list[float]]]:
    """Nobody asks the agents anything during this step."""
    groups = {"": list(site.agents.values())}
    if site.servers:
        groups["server_"] = site.servers

    def counters() -> dict[str, float]:
        totals = {"checks": mean(map(requests_served, site.applications))}
        for prefix, processes in groups.items():
            totals[prefix + "cpu"] = 1000 * mean(map(cpu_seconds, processes))
            totals[prefix + "packets"] = mean(map(packets_sent, processes))
        return totals

    time.sleep(SETTLE_SECONDS)
    before = counters()
    began = now()
    time.sleep(site.options.rest_seconds)
    after = counters()
    seconds = now() - began

    for name in after:
        yield name, [(after[name] - before[name]) / seconds]
    for prefix, processes in groups.items():
        yield prefix + "memory", [memory_of(processes)["unreclaimable_mib"] / len(processes)]
    yield "processes", [count_processes(groups[""]) / site.shape.machines]


def drained(site: "Site") -> Iterator[tuple[str, list[float]]]:
    """A daemon watches the sockets of each drained service, to notice its restart. Consul has no such state."""
    if site.shape.machines > SHARING_MACHINES_MAX:
        return
    if not isinstance(site, Daemons):
        # The other clusters stay at rest meanwhile, so that the conditions stay the same.
        time.sleep(DRAIN_SETTLE_SECONDS + site.options.rest_seconds)
        return

    site.drain(True)
    time.sleep(DRAIN_SETTLE_SECONDS)
    before, began = mean(map(cpu_seconds, site.agents.values())), now()
    time.sleep(site.options.rest_seconds)
    yield "drained_cpu", [1000 * (mean(map(cpu_seconds, site.agents.values())) - before) / (now() - began)]
    site.drain(False)
    site.wait_for_services(site.machines, site.shape.machines * site.shape.services)


def changes(site: "Site") -> Iterator[tuple[str, list[float]]]:
    """Some machines gain a service, one after the other. Then each of them loses power, and comes back."""
    subjects = site.machines[-TRIALS:]
    followers = Followers(site)
    for machine in site.machines:
        followers.start(machine)
    followers.wait_for(0, site.machines)

    seconds = []
    for instances, machine in enumerate(subjects, 1):
        pause()
        began = now()
        site.add_service(machine)
        seconds.append(followers.wait_for(instances, site.machines) - began)
    yield "save", seconds

    seconds = []
    for machine in subjects:
        survivors = [other for other in site.machines if other != machine]
        pause()
        with site.network.isolated(machine):
            began = now()
            end(site.agents[machine])
            seconds.append(followers.wait_for(TRIALS - 1, survivors) - began)
            # The machine's other services must have gone too.
            site.wait_for_services(survivors[:1], len(survivors) * site.shape.services + TRIALS - 1)
        site.start_agent(machine)
        followers.start(machine)
        followers.wait_for(TRIALS, site.machines)
    yield "power_loss", seconds


def newcomer(site: "Site") -> Iterator[tuple[str, list[float]]]:
    """A daemon without services takes the last machine's place. Its instructions vary less than its CPU time."""
    if not isinstance(site, Daemons) or "instructions" not in site.shape.goals:
        return
    *others, machine = site.machines
    site.agents[machine].terminate()
    site.agents[machine].wait()

    counts = site.directory / "instructions"
    valgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={counts}"]
    config = f'{site.config()}failure_detector.timeout = "30s"\nnode.service = "newcomer"\n'
    log = site.write("newcomer.log", "")
    with log.open("w") as output:
        daemon = site.start_daemon("newcomer", site.options, config, under=valgrind, machine=machine, stderr=output)
    # Asking the daemon would add to its work. Each machine has the daemon's own node, and has gained `ADDED`.
    members = len(others) * (site.shape.services + 2)
    site.wait_until(f"{members} members", lambda: log.read_text().count("node up") > members)
    daemon.terminate()
    daemon.wait()
    yield "instructions", [int(re.findall(r"^summary: (\d+)", counts.read_text(), re.MULTILINE)[0]) / 1e6]


def pause() -> None:
    """Lets the last change settle. The random part keeps the trials from falling in step with a timer."""
    time.sleep(2 + random.random())


def packets_sent(process: subprocess.Popen) -> int:
    """Returns what a process's machine has sent to the network, including ARP."""
    rows = [line.split() for line in Path(f"/proc/{process.pid}/net/dev").read_text().splitlines()]
    return next(int(row[10]) for row in rows if row[0] == "eth0:")


def requests_served(application: subprocess.Popen) -> int:
    application.stdin.write(b"\n")
    return int(application.stdout.readline())


def count_processes(leaders: Sequence[subprocess.Popen]) -> int:
    """Counts these processes and their descendants, which share their sessions."""
    sessions = {process.pid for process in leaders}
    count = 0
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(ProcessLookupError):
            count += os.getsid(int(directory.name)) in sessions
    return count


def report(shape: Shape, results: dict[str, Result]) -> str:
    goals = COMMON_GOALS | shape.goals
    lines = []
    for name, (label, form) in ROWS.items():
        found = {setup: result.figures[name] for setup, result in results.items() if name in result.figures}
        cells = [cell(found[setup], form) if setup in found else "–" for setup in results]
        ratio = goal = ""
        if "daemon" in found and "consul" in found:
            ratio = f"{median(found['daemon']) / median(found['consul']):.2f}"
        if "daemon" in found and name in goals:
            goal = marked(f"≤ {goals[name]:,g}", median(found["daemon"]) <= goals[name])
        if found:
            lines.append([label, *cells, ratio, goal])

    header = [shape.title(), *(SETUPS[setup].title for setup in results), "Ratio", "Goal"]
    failures = [f"- {SETUPS[setup].title} didn't finish: {it.failure}." for setup, it in results.items() if it.failure]
    return "\n\n".join([table(header, lines), "\n".join(failures)]).strip()


def cell(values: list[float], form: str) -> str:
    shown = values if len(values) == 1 else [median(values), max(values)]
    return ", ".join(map(form.format, shown))


class Site(Cluster, ABC):
    """Machines with an application each, and an agent that checks and announces the application's services."""

    title: str
    server_count = 0
    tolerated = (OSError, http.client.HTTPException)
    # Linux gives this to a machine with 8 GiB of memory.
    socket_table_entries = 65_536

    def __init__(self, shape: Shape, options: argparse.Namespace) -> None:
        # Real machines don't wait for each other's disk.
        super().__init__(shape.machines + self.server_count, subprocess.DEVNULL, parent="/dev/shm")
        self.shape = shape
        self.options = options
        self.machines = range(shape.machines)
        self.secret = os.urandom(32)
        self.ports = {f"s{number}": FIRST_PORT + number for number in range(shape.services)}
        self.added_port = FIRST_PORT + shape.services
        self.agents: dict[int, subprocess.Popen] = {}
        self.servers: list[subprocess.Popen] = []

        command = [sys.executable, "-c", APPLICATION, *map(str, [*self.ports.values(), self.added_port])]
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.applications = [self.spawn(command, machine, **pipes) for machine in self.machines]
        # An application only answers once it listens.
        for application in self.applications:
            requests_served(application)

    def start_servers(self) -> None:
        """Returns once the agents have something to join, if they need that."""

    @abstractmethod
    def start_agent(self, machine: int) -> None: ...

    @abstractmethod
    def add_service(self, machine: int) -> None:
        """Saves a file for `ADDED`, and does whatever else an operator has to."""

    @abstractmethod
    def wait_for_services(self, machines: Sequence[int], instances: int) -> None:
        """Returns once these machines can find that many healthy instances. It sends nothing over the network."""

    @abstractmethod
    def follow(self) -> Iterator[int]:
        """Yields the number of `ADDED`'s endpoints on the calling thread's machine, at first and after each change."""

    def get(self, machine: int, path: str) -> dict | list | str:
        with self.network.inside(machine):
            return json.loads(request(API_PORT, path))

    def save(self, file: Path, text: str) -> None:
        self.write(file.with_suffix(".new"), text).rename(file)


class Daemons(Site):
    """Default options, and the first machine as the seed."""

    title = "`cluster-host`"

    def config(self) -> str:
        return f'cluster = "bench"\nsecret = "{self.secret.hex()}"\nseeds = ["{address(0)}"]\n'

    def start_agent(self, machine: int) -> None:
        config = self.config()
        config += "".join(f"[services.{name}]\n{self.service(port)}" for name, port in self.ports.items())
        self.drop_ins(machine).mkdir(parents=True, exist_ok=True)
        listen = ["--listen", f"127.0.0.1:{API_PORT}"]
        self.agents[machine] = self.start_daemon(machine, self.options, config, *listen, machine=machine)

    def add_service(self, machine: int) -> None:
        self.save(self.drop_ins(machine) / f"{ADDED}.toml", self.service(self.added_port))

    def wait_for_services(self, machines: Sequence[int], instances: int) -> None:
        for machine in machines:
            self.wait_until(f"{instances:,} instances", lambda: self.count_instances(machine) == instances)

    def drain(self, is_draining: bool) -> None:
        for machine in self.machines:
            for name in self.ports:
                request(self.api(machine), f"/v1/node?instance={name}", {"draining": is_draining}, "PATCH")

    def count_instances(self, machine: int) -> int:
        services = self.get(machine, "/v1/services")["services"]
        return sum(it["up"] for it in services if it["name"] in self.ports or it["name"] == ADDED)

    def count_downs(self, machine: int) -> int:
        metrics = request(self.api(machine), "/metrics").decode()
        return int(re.findall(r'^cluster_events_total\{type="node_down"\} (\d+)', metrics, re.MULTILINE)[0])

    def follow(self) -> Iterator[int]:
        for line in read_stream(API_PORT, f"/v1/endpoints/{ADDED}?follow=true"):
            yield len(json.loads(line.removeprefix(b"data: ")).get("endpoints", []))

    def drop_ins(self, machine: int) -> Path:
        return self.config_file(machine).with_suffix(".services")

    def service(self, port: int) -> str:
        return f'port = {port}\ncheck = {{ http = "/health", interval = "1s" }}\n'


class Consul(Site):
    """Clients with encrypted gossip, and servers with the Raft timing that Consul recommends for production."""

    title = "Consul"
    server_count = CONSUL_SERVERS
    # A server's answer lists every check, so asking often would slow the start down.
    poll_seconds = 0.2

    def start_servers(self) -> None:
        config = dict(server=True, bootstrap_expect=CONSUL_SERVERS, performance=dict(raft_multiplier=1))
        machines = self.network.nodes[-CONSUL_SERVERS:]
        self.servers = [self.start_consul(machine, config) for machine in machines]
        self.wait_until("a leader", lambda: all(self.get(machine, "/v1/status/leader") for machine in machines))

    def start_agent(self, machine: int) -> None:
        services = [self.service(machine, name, port) for name, port in self.ports.items()]
        self.agents[machine] = self.start_consul(machine, dict(services=services))

    def start_consul(self, machine: int, config: dict) -> subprocess.Popen:
        common = dict(
            node_name=f"m{machine}",
            data_dir=str(self.home(machine) / "data"),
            bind_addr=address(machine),
            ports=dict(http=API_PORT),
            retry_join=[address(self.shape.machines)],
            retry_interval="1s",
            encrypt=base64.b64encode(self.secret).decode(),
            gossip_lan=self.gossip(),
            disable_update_check=True,
            disable_host_node_id=True,
        )
        file = self.write(self.home(machine) / "etc/agent.json", json.dumps(common | config))
        return self.spawn(["consul", "agent", "-config-dir", file.parent], machine)

    def gossip(self) -> dict:
        return {}

    def add_service(self, machine: int) -> None:
        service = self.service(machine, ADDED, self.added_port)
        self.save(self.home(machine) / f"etc/{ADDED}.json", json.dumps(dict(service=service)))
        self.agents[machine].send_signal(signal.SIGHUP)

    def wait_for_services(self, machines: Sequence[int], instances: int) -> None:
        # Clients have no catalog of their own.
        self.wait_until(f"{instances:,} instances", lambda: self.count_instances() == instances)

    def count_instances(self) -> int:
        checks = self.get(self.shape.machines, "/v1/health/state/passing?stale")
        alive = {check["Node"] for check in checks if check["CheckID"] == "serfHealth"}
        return sum(check["Node"] in alive for check in checks if check["ServiceID"])

    def follow(self) -> Iterator[int]:
        index = "0"
        with closing(http.client.HTTPConnection("127.0.0.1", API_PORT)) as connection:
            while True:
                connection.request("GET", f"/v1/health/service/{ADDED}?passing&index={index}")
                response = connection.getresponse()
                if response.status != http.client.OK:
                    raise OSError(f"status {response.status}")
                index = response.headers["x-consul-index"]
                yield len(json.load(response))

    def service(self, machine: int, name: str, port: int) -> dict:
        return dict(name=name, port=port, check=dict(http=f"http://{address(machine)}:{port}/health", interval="1s"))


class TunedConsul(Consul):
    """Gossip as in the benchmark against tuned memberlist, which trades CPU time for a quicker report."""

    title = "Consul, tuned"

    def gossip(self) -> dict:
        return TUNED


class Followers:
    """A client on each machine, which follows the endpoints of `ADDED` as a proxy would."""

    def __init__(self, site: Site) -> None:
        self.site = site
        # For each machine, the number of endpoints, and since when it has had that many.
        self.seen: dict[int, tuple[int, float]] = {}

    def start(self, machine: int) -> None:
        """Follows the machine's current agent, until that ends."""
        self.seen.pop(machine, None)
        threading.Thread(target=self.follow, args=(machine, self.site.agents[machine]), daemon=True).start()

    def follow(self, machine: int, agent: subprocess.Popen) -> None:
        # This moves only the calling thread.
        self.site.network.namespaces[machine].enter()
        while agent.returncode is None:
            with suppress(*self.site.tolerated):
                for count in self.site.follow():
                    if self.count(machine) != count:
                        self.seen[machine] = (count, now())
            time.sleep(0.1)

    def count(self, machine: int) -> int | None:
        return self.seen[machine][0] if machine in self.seen else None

    def wait_for(self, count: int, machines: Sequence[int]) -> float:
        """Returns the time at which the last of these machines got that many endpoints."""
        times: dict[int, float] = {}

        def have_all() -> bool:
            for machine, (seen, since) in self.seen.copy().items():
                if seen == count and machine in machines:
                    times.setdefault(machine, since)
            return len(times) == len(machines)

        self.site.wait_until(f"{count} endpoints on every machine", have_all)
        return max(times.values())


SETUPS: dict[str, type[Site]] = {"daemon": Daemons, "consul": Consul, "tuned": TunedConsul}

if __name__ == "__main__":
    sys.exit(main())
