"""Measures what clients cost a daemon with 5,000 members, and whether they can delay its failure detector.

parts:
  queries   CPU time of DNS queries next to Consul's, and of SOA queries, scrapes and idle streams
  deaths    time until a death is reported under each load, and false reports about the loaded daemon
  machine   memory of a machine with five services, next to one Consul client

With --test, only the deaths run, and the exit code is 1 if a load causes a false report, holds up a report, or
locks out a client. Everything runs in a network namespace of its own.
"""

import argparse
import http.client
import json
import multiprocessing
import os
import resource
import selectors
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import now
from tests.lab.processes import cpu_seconds, end_with_parent, memory_of, spawn
from tests.lab.tables import ratio_goal, table

MEMBERS = 5_000
SERVICE_SIZE = 10
API_PORT = 4444
DNS_PORT = 8600
CONSUL_PORT = 8500
CONSUL_DNS_PORT = 8601
SECRET = "only for this benchmark, 0123456789abcdef"
TOKEN = "only-for-this-benchmark"
A, SOA = 1, 6
IDLE_STREAMS = 450
LOAD_STREAMS = 1_000
FLOOD_CONNECTIONS = 500
# A death is normally reported after 1 to 1.5 s, and a daemon that doesn't answer is reported after 5 s.
DEATH_SECONDS_MAX = 10
TEST_DEATH_SECONDS_MAX = 4
LOAD_SECONDS_MIN = 8
WAIT_SECONDS_MAX = 120
SERVICES = 5


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", type=Path, default=ROOT / "target/release/cluster-host-bare")
    parser.add_argument("--plugins", type=Path, default=ROOT / "plugins")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--deaths", type=int, default=6, help="number of deaths under each load")
    parser.add_argument("--test", action="store_true", help="check the loads instead of measuring")
    options = parser.parse_args()
    if "LOAD_IS_ISOLATED" not in os.environ:
        os.environ["LOAD_IS_ISOLATED"] = "1"
        os.execv(ROOT / "scripts/isolated.sh", ["isolated.sh", *sys.orig_argv])
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    if options.test:
        return test(options)
    for name in options.parts:
        with Lab(options) as lab:
            print(PARTS[name](lab), end="\n\n", flush=True)
    return 0


class Lab(ExitStack):
    """A temporary directory, and processes that end with it."""

    def __init__(self, options):
        super().__init__()
        self.options = options
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))

    def write(self, name, text):
        path = self.directory / name
        path.write_text(text)
        path.chmod(0o600)
        return path

    def start(self, command, **more):
        home = tempfile.mkdtemp(dir=self.directory)
        process = spawn(command, env=dict(os.environ, HOME=home, XDG_STATE_HOME=home), **more)
        self.callback(end, process)
        return process

    def daemon(self, name, config, *arguments, log=subprocess.DEVNULL):
        file = self.write(f"{name}.toml", f'secret = "{SECRET}"\n{config}')
        run = [self.options.program.resolve(), "run", "--config", file, "--plugins", self.options.plugins.resolve()]
        return self.start([*run, "--listen", f"unix:{self.directory}/{name}.sock", *arguments], stderr=log)

    def proxy_daemon(self, members, config="", log=subprocess.DEVNULL):
        """Starts a daemon that reads its members from a file, and serves DNS and an API port with a token."""
        nodes = [
            dict(
                name=f"n{number}@{address(number)}",
                addresses=[f"{address(number)}:80"],
                attributes=dict(service=service(number)),
            )
            for number in range(members)
        ]
        config += f"""
dns = {{ listen = "127.0.0.1:{DNS_PORT}", domain = "consul" }}
api.token_file = "{self.write("token", TOKEN)}"

[topologies.catalog]
strategy = "file"
failure_detector = false
connect = "none"
config.path = "{self.write("nodes.json", json.dumps(nodes))}"
"""
        daemon = self.daemon("proxy", config, "--listen", f"127.0.0.1:{API_PORT}", log=log)
        wait_until("the members", lambda: count_answers(DNS_PORT, service(members - 1)) == SERVICE_SIZE)
        return daemon

    def consul(self, name, config):
        common = dict(
            node_name=name, data_dir=str(self.directory / name), disable_update_check=True, disable_host_node_id=True
        )
        file = self.write(f"{name}.json", json.dumps(common | config))
        return self.start(["consul", "agent", "-config-file", file], stdout=subprocess.DEVNULL)

    def consul_server(self):
        config = dict(server=True, bootstrap_expect=1, bind_addr="127.0.0.1", ports=dict(dns=CONSUL_DNS_PORT))
        server = self.consul("server", config)
        wait_until("Consul's leader", lambda: len(request(CONSUL_PORT, "/v1/status/leader")) > len('""\n'))
        return server

    def state(self, observer, node):
        """Returns the state of a member at a daemon, or None."""
        with closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(DEATH_SECONDS_MAX)
            try:
                connection.sock.connect(f"{self.directory}/{observer}.sock")
                connection.request("GET", f"/v1/members/{node}")
                return (json.load(connection.getresponse()).get("member") or {}).get("state")
            except OSError:
                return None


def end(process):
    process.kill()
    process.wait()


def address(number):
    """These addresses are only names: nothing is sent to them."""
    return f"10.1.{number // 250}.{number % 250 + 1}"


def service(number):
    return f"s{number // SERVICE_SIZE}"


def wait_until(what, condition):
    deadline = now() + WAIT_SECONDS_MAX
    while True:
        with suppress(OSError):
            if condition():
                return
        if now() > deadline:
            raise TimeoutError(what)
        time.sleep(0.05)


def request(port, path, body=None):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEATH_SECONDS_MAX)) as connection:
        headers = {"authorization": f"Bearer {TOKEN}"} if port == API_PORT else {}
        connection.request("PUT" if body else "GET", path, body and json.dumps(body), headers)
        response = connection.getresponse()
        if response.status != http.client.OK:
            raise OSError(f"{path}: status {response.status}")
        return response.read()


def count_answers(port, name, kind=A):
    """Sends a query with EDNS, without which Consul returns only three records."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in f"{name}.service.consul.".split("."))
    opt = struct.pack(">BHHIH", 0, 41, 1232, 0, 0)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(DEATH_SECONDS_MAX)
        client.connect(("127.0.0.1", port))
        client.send(struct.pack(">6H", 1, 0, 1, 0, 0, 1) + labels + struct.pack(">2H", kind, 1) + opt)
        return struct.unpack_from(">H", client.recv(4096), 6)[0]


def queries(lab):
    consul = lab.consul_server()
    register_with_consul()
    small = lab.proxy_daemon(SERVICE_SIZE)
    among_ten = query_cost(small, DNS_PORT)
    end(small)

    daemon = lab.proxy_daemon(MEMBERS)
    time.sleep(3)
    ours = query_cost(daemon, DNS_PORT)
    theirs = query_cost(consul, CONSUL_DNS_PORT)
    end(consul)

    # PgBouncer sends an SOA query every second. Faster ones would share their work.
    soa = cost(daemon, lambda: (count_answers(DNS_PORT, "s0", SOA), time.sleep(1.1)), 5)
    scrape = cost(daemon, lambda: request(API_PORT, "/metrics"), 10)
    with streams(IDLE_STREAMS):
        time.sleep(1)
        idle = cost(daemon, lambda: time.sleep(6), 1) / 60

    def compared(label, other, name, ratio_max):
        ratio = ours / other
        return [label, f"{ours:.3f} ms", f"{name}: {other:.3f} ms", f"{ratio:.2f}", ratio_goal(ratio, ratio_max)]

    lines = [
        compared(f"DNS query for {SERVICE_SIZE} instances", theirs, "Consul", 0.25),
        compared("The same query", among_ten, f"among {SERVICE_SIZE} members", 1.5),
        ["SOA query", f"{soa:.1f} ms", "", "", ""],
        ["Scrape of `/metrics`", f"{scrape:.1f} ms", "", "", ""],
        [f"{IDLE_STREAMS} idle endpoint streams", f"{idle:.1f} % of a core", "", "", ""],
    ]
    return table([f"CPU time among {MEMBERS:,} members", "`cluster-host`", "Comparison", "Ratio", "Goal"], lines)


def register_with_consul():
    # A transaction may have 64 operations.
    for first in range(0, MEMBERS, 25):
        operations = []
        for number in range(first, first + 25):
            node = f"n{number}"
            instance = dict(ID=service(number), Service=service(number), Port=80)
            operations.append(dict(Node=dict(Verb="set", Node=dict(Node=node, Address=address(number)))))
            operations.append(dict(Service=dict(Verb="set", Node=node, Service=instance)))
        request(CONSUL_PORT, "/v1/txn", operations)


def query_cost(process, port):
    def query():
        if count_answers(port, "s0") != SERVICE_SIZE:
            raise RuntimeError(f"the answer from port {port} is incomplete")

    return statistics.median(cost(process, query, 1_000) for _ in range(5))


def cost(process, action, times):
    """Returns the process's CPU time for one action, in milliseconds."""
    before = cpu_seconds(process)
    for _ in range(times):
        action()
    return (cpu_seconds(process) - before) * 1000 / times


@contextmanager
def streams(count):
    with ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection(("127.0.0.1", API_PORT), WAIT_SECONDS_MAX))
            for _ in range(count)
        ]
        for number, client in enumerate(clients):
            path = f"/v1/endpoints/{service(number * SERVICE_SIZE % MEMBERS)}?follow=true"
            client.sendall(f"GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {TOKEN}\r\n\r\n".encode())
        for client in clients:
            if b" 200 " not in client.recv(4096):
                raise RuntimeError("a stream was refused")
        yield


@contextmanager
def scrapes():
    flooder = multiprocessing.get_context("fork").Process(target=flood)
    flooder.start()
    try:
        yield
        if not flooder.is_alive():
            raise RuntimeError("the flood has ended early")
    finally:
        flooder.kill()
        flooder.join()


def flood():
    """Keeps many connections without a token busy with scrapes, and replaces those that the daemon closes."""
    end_with_parent()
    selector = selectors.DefaultSelector()
    while True:
        while len(selector.get_map()) < FLOOD_CONNECTIONS:
            client = socket.create_connection(("127.0.0.1", API_PORT))
            client.sendall(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n" * 100)
            selector.register(client, selectors.EVENT_READ)
        for key, _ in selector.select():
            with suppress(ConnectionError):
                if key.fileobj.recv(1 << 20):
                    continue
            selector.unregister(key.fileobj)
            key.fileobj.close()


class Trio:
    """The loaded daemon, a witness that would report it, and a victim that is killed again and again."""

    def __init__(self, lab):
        self.lab = lab
        self.victims = 0
        self.log_reader = lab.start(["sh", "-c", 'exec cat "$0"', self.pipe()], stdout=subprocess.DEVNULL)
        self.log = lab.enter_context(open(self.pipe(), "w"))
        lab.proxy_daemon(MEMBERS, self.config("proxy", 1), log=self.log)

        self.witness_log = lab.directory / "witness.log"
        lab.daemon("witness", self.config("witness", 2), log=lab.enter_context(self.witness_log.open("w")))
        wait_until("the witness", lambda: lab.state("witness", "proxy@127.0.0.1") == "up")

    def pipe(self):
        path = self.lab.directory / "log"
        if not path.exists():
            os.mkfifo(path)
        return path

    def config(self, name, host):
        return f"""
cluster = "load"
node.name = "{name}@127.0.0.{host}"
failure_detector.bind = "127.0.0.{host}"
topologies.trio = {{ seeds = ["127.0.0.1", "127.0.0.2"], connect = "none" }}
"""

    def loads(self):
        return {
            "No load": nullcontext,
            f"{LOAD_STREAMS:,} idle endpoint streams": lambda: streams(LOAD_STREAMS),
            f"A flood of scrapes on {FLOOD_CONNECTIONS} connections": scrapes,
            "A stalled log": self.stalled_log,
        }

    @contextmanager
    def stalled_log(self):
        self.log_reader.send_signal(signal.SIGSTOP)
        filler = self.lab.start(["cat", "/dev/zero"], stdout=self.log)
        yield
        end(filler)
        self.log_reader.send_signal(signal.SIGCONT)

    def death(self, phase):
        """Returns the seconds until the loaded daemon shows a killed daemon as down, or the limit if it doesn't."""
        self.victims += 1
        name = f"victim{self.victims}"
        host = 2 + self.victims
        victim = self.lab.daemon(name, self.config(name, host))

        def seconds_until(state):
            began = now()
            while self.lab.state("proxy", f"{name}@127.0.0.{host}") != state and now() < began + DEATH_SECONDS_MAX:
                time.sleep(0.02)
            return min(now() - began, DEATH_SECONDS_MAX)

        seconds_until("up")
        # The observers need a second to settle. Deaths are spread evenly over the interval of their pings.
        time.sleep(1.5 + (phase / 2 - now()) % 0.5)
        end(victim)
        return seconds_until("down")

    def false_downs(self):
        return sum("node down" in line and "node=proxy@" in line for line in self.witness_log.read_text().splitlines())


def deaths(lab):
    trio = Trio(lab)
    lines = []
    idle = None
    for label, load in trio.loads().items():
        earlier = trio.false_downs()
        with load():
            seconds = statistics.mean(trio.death(run / lab.options.deaths) for run in range(lab.options.deaths))
        false_downs = trio.false_downs() - earlier
        idle = idle or seconds
        goal = ratio_goal(float("inf") if false_downs else seconds / idle, 1.25)
        lines.append([label, f"{seconds:.2f} s", str(false_downs), f"{seconds / idle:.2f}", goal if lines else ""])
        wait_until("the recovery", lambda: lab.state("witness", "proxy@127.0.0.1") == "up")
    return table(["Load", "Mean time to report a death", "False `down`", "Ratio to no load", "Goal"], lines)


def test(options):
    with Lab(options) as lab:
        trio = Trio(lab)
        for label, load in list(trio.loads().items())[1:]:
            with load():
                ends_at = now() + LOAD_SECONDS_MIN
                seconds = trio.death(0)
                while now() < ends_at:
                    request(API_PORT, "/healthz")
                    request(API_PORT, "/v1/endpoints/s0")
                    time.sleep(0.2)
            print(
                f"{label}: a death was reported after {seconds:.1f} s, with {trio.false_downs()} false reports",
                flush=True,
            )
            if seconds > TEST_DEATH_SECONDS_MAX or trio.false_downs():
                return "error: the load has delayed the failure detector"
    return 0


def machine(lab):
    application = lab.enter_context(socket.create_server(("127.0.0.1", 8080), backlog=4096))
    target = "%s:%d" % application.getsockname()

    lab.consul_server()
    services = [dict(name=f"s{number}", port=8080, check=dict(tcp=target, interval="1s")) for number in range(SERVICES)]
    client = dict(bind_addr="127.0.0.2", client_addr="127.0.0.2", retry_join=["127.0.0.1"], services=services)
    consul = lab.consul("client", client)

    def start_services(setup, port, discovery):
        def config(number):
            return f"""
cluster = "{setup}"
node = {{ service = "s{number}", interface = "127.0.0.1", port = 8080, check.tcp = "{target}" }}
failure_detector.port = {port}
topologies.lan = {{ {discovery} }}
"""

        daemons = [lab.daemon(f"{setup}{number}", config(number)) for number in range(SERVICES)]
        for number in range(SERVICES):
            wait_until("the services", lambda: lab.state(f"{setup}0", f"s{number}@127.0.0.1") == "up")
        return daemons

    setups = {
        "gossip": start_services(
            "gossip", 7950, 'strategy = "authenticated_gossip", config.multicast_if = "127.0.0.1"'
        ),
        "seeds": start_services("seeds", 8950, 'seeds = ["127.0.0.1"]'),
    }
    time.sleep(20)

    theirs = memory_of([consul])
    lines = []
    for kind, label in [("unreclaimable_mib", "Unreclaimable"), ("proportional_mib", "Proportional")]:
        for setup, daemons in setups.items():
            ours = memory_of(daemons)[kind]
            ratio = ours / theirs[kind]
            goal = ratio_goal(ratio, 1)
            lines.append([f"{label}, with {setup}", f"{ours:.1f} MiB", f"{theirs[kind]:.1f} MiB", f"{ratio:.2f}", goal])
    return table(
        [f"Memory for {SERVICES} services", f"{SERVICES} daemons", "One Consul client", "Ratio", "Goal"], lines
    )


PARTS = {"queries": queries, "deaths": deaths, "machine": machine}

if __name__ == "__main__":
    sys.exit(main())
