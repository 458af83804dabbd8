"""Checks that the clients of a daemon with 5,000 members can't delay its failure detector.

The exit code is 1 if a load causes a false report, holds up a report, or locks out a client. Everything runs in a
network namespace of its own.
"""

import json
import multiprocessing
import os
import selectors
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, nullcontext, suppress

from tests.lab.clients import count_answers, explain, request
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.options import daemon_parser
from tests.lab.processes import end, end_with_parent, isolate, raise_file_limit

MEMBERS = 5_000
SERVICE_SIZE = 10
API_PORT = 4444
DNS_PORT = 8600
SECRET = "only for this benchmark, 0123456789abcdef"
TOKEN = "only-for-this-benchmark"
LOAD_STREAMS = 1_000
FLOOD_CONNECTIONS = 500
# A death is normally reported after 1 to 1.5 s, and a daemon that doesn't answer is reported after 5 s.
DEATH_SECONDS_MAX = 10
TEST_DEATH_SECONDS_MAX = 4
LOAD_SECONDS_MIN = 8


def main():
    parser = daemon_parser(__doc__)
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
                    request(API_PORT, "/healthz", token=TOKEN)
                    request(API_PORT, "/v1/endpoints/s0", token=TOKEN)
                    time.sleep(0.2)
            print(
                f"{label}: a death was reported after {seconds:.1f} s, with {trio.false_downs()} false reports",
                flush=True,
            )
            if seconds > TEST_DEATH_SECONDS_MAX or trio.false_downs():
                return "error: the load has delayed the failure detector"
    return 0


class Lab(Cluster):
    tolerated = (OSError,)

    def __init__(self, options):
        super().__init__()
        self.options = options

    def daemon(self, name, config, *arguments, log=subprocess.DEVNULL):
        """Starts a daemon without saved state."""
        shutil.rmtree(self.home(name), ignore_errors=True)
        return self.start_daemon(name, self.options, f'secret = "{SECRET}"\n{config}', *arguments, stderr=log)

    def state(self, observer, node):
        """Returns the state of a member at a daemon, or None."""
        return (explain(self.api(observer), node).get("member") or {}).get("state")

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
        self.wait_until("the members", lambda: count_answers(DNS_PORT, service(members - 1)) == SERVICE_SIZE)
        return daemon


def address(number):
    """These addresses are only names: nothing is sent to them."""
    return f"10.1.{number // 250}.{number % 250 + 1}"


def service(number):
    return f"s{number // SERVICE_SIZE}"


@contextmanager
def streams(count):
    with ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection(("127.0.0.1", API_PORT), Lab.wait_seconds_max))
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
        self.log_reader = lab.spawn(["sh", "-c", 'exec cat "$0"', self.pipe()], stdout=subprocess.DEVNULL)
        self.log = lab.enter_context(open(self.pipe(), "w"))
        lab.proxy_daemon(MEMBERS, self.config("proxy", 1), log=self.log)

        self.witness_log = lab.directory / "witness.log"
        lab.daemon("witness", self.config("witness", 2), log=lab.enter_context(self.witness_log.open("w")))
        lab.wait_until("the witness", lambda: lab.state("witness", "proxy@127.0.0.1") == "up")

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
        filler = self.lab.spawn(["cat", "/dev/zero"], stdout=self.log)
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
