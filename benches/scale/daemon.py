"""A daemon with a state directory, DNS and hooks, whose members come from two files."""

import itertools
import json
import os
import resource
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from queue import Queue

from benches.scale.costs import Subject
from benches.scale.site import HOOK_PORT, SERVICE, Shape, Site, address, write_list
from tests.lab.clients import SOA, A, count_answers, read_stream, request
from tests.lab.clock import wait_for
from tests.lab.processes import cpu_seconds

# The members of the short list. Each of the last two has a hook.
FEW = ["plain", "hooked", "debounced"]
# How many members the long list keeps if the others have topologies of their own.
LONG_LIST_MIN = 3
# The daemon allows 64 hooks, and the short list has two.
FAILING_HOOKS_MAX = 62

numbers = itertools.count(1)


class Daemon(Subject):
    """Single changes come from a short list of their own, so that reading the long one isn't part of their cost."""

    def __init__(self, site: Site, shape: Shape, size: int) -> None:
        super().__init__(site, shape, size)
        number = next(numbers)
        self.label = f"d{number}"
        self.port = 9000 + number
        self.dns_port = 9500 + number
        self.config = self.config_file(self.label)
        self.streams: dict[tuple[str, int], Iterator[bytes]] = {}
        self.ended_seconds = 0.0

        listed = LONG_LIST_MIN if shape.topology_size else size
        self.lists = {
            "long": [shape.node(number, f"{self.label}.test") for number in range(listed)],
            "short": [
                dict(name=f"{name}@{address(size + index)}", attributes=dict(service=SERVICE))
                for index, name in enumerate(FEW)
            ],
        }
        for name, nodes in self.lists.items():
            write_list(self.directory / name / "nodes.json", nodes)
        self.start()

    def source(self, name: str) -> str:
        """Returns the options that decide where a topology gets its list."""
        path = self.directory / name / "nodes.json"
        return f'strategy = "file"\nconfig = {{ path = "{path}", interval = "1h", file_bytes_max = {64 << 20} }}'

    def configuration(self) -> str:
        topologies = [
            f"""
            [topologies.{name}]
            {self.source(name)}
            connect = "none"
            failure_detector = {json.dumps(self.shape.is_unanswered and name == "long")}
            """
            for name in self.lists
        ]
        hooks = [
            f"""
            [[on_event]]
            name = "{name}"
            nodes = ["{name}@*"]
            events = ["node_up", "node_down"]
            post = "http://127.0.0.1:{HOOK_PORT}/{self.label}/{name}"
            {option}
            """
            for name, option in [("hooked", ""), ("debounced", 'debounce = "10ms"')]
        ]
        head = f"""
            node = {{ name = "local@127.0.0.1", service = "local", port = {HOOK_PORT} }}
            state.directory = "{self.directory}/state"
            dns = {{ listen = "127.0.0.1:{self.dns_port}", domain = "consul" }}
            """
        if self.shape.is_unanswered:
            head += f'secret = "{os.urandom(32).hex()}"\n'
        return "".join([head, *topologies, *self.small_topologies(), *hooks, *self.failing_hooks()])

    def small_topologies(self) -> Iterator[str]:
        if step := self.shape.topology_size:
            for first in range(LONG_LIST_MIN, self.size, step):
                numbers = range(first, min(first + step, self.size))
                yield fixed_topology(f"t{first}", [f"app@{address(number)}" for number in numbers])

    def failing_hooks(self) -> Iterator[str]:
        if step := self.shape.members_per_hook:
            for number in range(min(self.size // step, FAILING_HOOKS_MAX)):
                yield f'[[on_event]]\nname = "h{number}"\ndebounce = "10ms"\npost = "http://127.0.0.1:9/"\n'

    def refuse_config(self) -> int:
        """Checks a file that has an address in place of a name, for each ten members."""
        errors = max(self.size // 10, 1)
        hosts = [address(number) for number in range(errors)]
        file = self.write(self.config.with_name("wrong.toml"), fixed_topology("wrong", hosts))
        command = [self.site.program, "check", "--config", file, "--plugins", self.site.plugins]
        result = self.run(command)
        assert result.returncode == 1 and b"hosts[0]" in result.stdout + result.stderr, result
        return errors

    def start(self) -> None:
        """Returns once the daemon has all members, and DNS can return them."""
        arguments = ["--listen", f"127.0.0.1:{self.port}", "--log-level", "error"]
        self.process = self.start_daemon(self.label, self.site, self.configuration(), *arguments)

        def has_members() -> bool:
            assert self.process.poll() is None, "the daemon has exited"
            with suppress(OSError):
                topologies = json.loads(self.get("/v1/topologies"))["topologies"]
                return sum(it["members"] for it in topologies if it["last_success"]) == self.size + len(FEW)
            return False

        wait_for("the members", has_members, poll_seconds=0.05)
        if self.shape.has_host_names:
            self.site.resolver.answer(self.label, self.size)
        wait_for("an answer from DNS", lambda: count_answers(self.dns_port, SERVICE), poll_seconds=0.05)
        # The first serial doesn't depend on the members, so it says nothing about the cost of the others.
        self.ask(SERVICE, SOA)

    def restart(self, keeps_state: bool) -> int:
        self.reset()
        self.ended_seconds -= children_cpu_seconds()
        self.process.terminate()
        self.process.wait(self.wait_seconds_max)
        self.ended_seconds += children_cpu_seconds()

        self.site.resolver.forget(self.label)
        if not keeps_state:
            shutil.rmtree(self.directory / "state")
        self.start()
        return self.size

    def pid(self) -> int:
        return int(self.process.pid)

    def cpu_seconds(self) -> float:
        return float(self.ended_seconds + cpu_seconds(self.process))

    def reset(self) -> None:
        self.streams.clear()

    def get(self, *paths: str) -> bytes:
        return b"".join(request(self.port, path) for path in paths)

    def ask(self, name: str, kind: int = A) -> int:
        """Sends a DNS query, and returns the number of records."""
        records: int = count_answers(self.dns_port, name, kind)
        assert records, f"DNS has no records for {name}"
        return records

    def command(self, *words: str) -> bytes:
        """Runs the command line. A negative result is as good as any."""
        result = self.run([self.site.program, *words, "--api", self.api(self.label)])
        assert result.returncode <= 1 and result.stdout, result
        return result.stdout

    def run(self, command: Sequence[str | Path]) -> subprocess.CompletedProcess[bytes]:
        """Runs a program, whose CPU time counts too."""
        self.ended_seconds -= children_cpu_seconds()
        result = subprocess.run(command, capture_output=True)
        self.ended_seconds += children_cpu_seconds()
        return result

    def flip(self, topology: str = "short", index: int = 0) -> None:
        """Takes a member down or brings it back up, and waits for the event."""
        events = self.stream("/v1/events?topology=short" if topology == "short" else f"/v1/events?{self.cursor()}")
        node = self.lists[topology][index]
        node["ready"] = not node.get("ready", True)
        write_list(self.directory / topology / "nodes.json", self.lists[topology])
        kind = b'"node_up"' if node["ready"] else b'"node_down"'
        next(data for data in events if kind in data and node["name"].encode() in data)

    def cursor(self) -> str:
        return "since={epoch}:{revision}".format(**json.loads(self.get("/v1/hooks")))

    def stream(self, path: str, client: int = 0) -> Iterator[bytes]:
        """Returns the data of a stream's events, apart from an initial list. It stays open until the next `reset`."""
        if (path, client) not in self.streams:
            self.streams[path, client] = read_stream(self.port, path)
            if "since=" not in path:
                next(self.streams[path, client])
        return self.streams[path, client]

    def run_hook(self, name: str) -> int:
        """Changes the member that a hook is about, and returns the size of the hook's request."""
        requests = self.site.hooks.received[f"/{self.label}/{name}"] = Queue()
        self.flip(index=FEW.index(name))
        return requests.get(timeout=self.wait_seconds_max)


def fixed_topology(name: str, hosts: list[str]) -> str:
    return f'[topologies.{name}]\nstrategy = "epmd"\nconnect = "none"\nconfig.hosts = {json.dumps(hosts)}\n'


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
