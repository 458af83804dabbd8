"""Checks that the clients of a daemon with 5,000 members can't delay its failure detector.

The exit code is 1 if a load causes a false report, holds up a report, or locks out a client. Everything runs in a
network namespace of its own.
"""

import argparse
import http.client
import json
import multiprocessing
import os
import selectors
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from pathlib import Path

from tests.lab.clock import now
from tests.lab.options import daemon_parser
from tests.lab.processes import end_with_parent, isolate, raise_file_limit, spawn

MEMBERS = 5_000
SERVICE_SIZE = 10
API_PORT = 4444
DNS_PORT = 8600
SECRET = "only for this benchmark, 0123456789abcdef"
TOKEN = "only-for-this-benchmark"
A, SOA = 1, 6
LOAD_STREAMS = 1_000
FLOOD_CONNECTIONS = 500
# A death is normally reported after 1 to 1.5 s, and a daemon that doesn't answer is reported after 5 s.
DEATH_SECONDS_MAX = 10
TEST_DEATH_SECONDS_MAX = 4
LOAD_SECONDS_MIN = 8
WAIT_SECONDS_MAX = 120


def main():
    parser = daemon_parser(__doc__)
    parser.add_argument("--test", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    isolate()
    raise_file_limit()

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


if __name__ == "__main__":
    sys.exit(main())
