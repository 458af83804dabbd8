"""Upgrades machines that run several services and rolls them back, under load through HAProxy.

Every machine's DNS server is queried throughout, because HAProxy's retries could hide an instance that is briefly lost.
"""

import json
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import IO

from tests.lab.clients import request
from tests.lab.clock import repeating
from tests.lab.cluster import Cluster
from tests.lab.network import address
from tests.lab.upgrade.traffic import DNS_PORT, PROXY, Instance, load, resolve, start_instance, start_proxy

API_PORT = 4444
# On a busy machine, a Python server under load can miss the default timeout, which has nothing to do with an upgrade.
CHECK = 'check = { http = "/", timeout = "10s" }'
QUERY_SECONDS = 0.1
# Longer than the grace period of a daemon, after which a false report would come.
SETTLE_SECONDS = 6
# HAProxy needs this long to stop using an instance that has left DNS.
PROXY_SECONDS = 3


class Services(Cluster):
    """A proxy's machine with a watcher, and machines that each run all services. Some are drained, and some are held."""

    wait_seconds_max = 60
    poll_seconds = 0.2
    tolerated = (OSError,)
    ports = {"web": 8080, "api": 8081, "mail": 8082, "search": 8083, "billing": 8084}
    # These have a file of their own. The others are tables in the config file.
    drop_ins = ("mail", "billing")
    servers = (1, 2)

    def __init__(self, versions: Path, log: IO) -> None:
        super().__init__(1 + len(self.servers), output=log)
        self.versions = versions
        self.daemons: dict[int, subprocess.Popen] = {}
        self.running = dict.fromkeys(self.network.nodes, "old")
        self.restarting: int | None = None
        self.instances = {(service, machine) for service in self.ports for machine in self.servers}
        # The instances that must stay out of rotation, each with its hold's reason, or `None` for a drain.
        self.out: dict[Instance, str | None] = {}
        self.summaries: list[str] = []

    def exercise(self) -> str:
        """Each version must keep the drains and the holds of the other, and must not bring back those it has cancelled."""
        self.form()
        self.command(1, "attributes", "--instance", "web", "tags=canary")
        self.take_out(("search", 1))
        self.take_out(("billing", 1), hold="disk")
        self.roll("upgrade", [1, PROXY, 2], "new")

        self.take_out(("mail", 2))
        self.take_out(("api", 2), hold="backup")
        self.roll("rollback", [2, PROXY, 1], "old")

        self.put_back(("search", 1))
        self.put_back(("billing", 1))
        self.roll("second upgrade", [PROXY, 1, 2], "new")

        self.put_back(("mail", 2))
        self.put_back(("api", 2))
        self.wait_expected()
        return "; ".join(self.summaries)

    def form(self) -> None:
        for service, machine in self.instances:
            start_instance(self, machine, self.ports[service])
        for machine in self.network.nodes:
            self.write_config(machine)
            (self.home(machine) / "run").mkdir()
            self.start(machine)
        self.wait_expected()
        start_proxy(self, self.ports)

    def write_config(self, machine: int) -> None:
        lines = [
            'cluster = "upgrade"',
            'secret = "the secret of the test for upgrades"',
            f"seeds = {json.dumps([*map(address, self.servers)])}",
            f'api.listen = "127.0.0.1:{API_PORT}"',
            f'dns = {{ listen = "127.0.0.1:{DNS_PORT}", domain = "consul" }}',
        ]
        file = self.config_file(machine)
        services = self.ports if machine in self.servers else {}
        for service, port in services.items():
            if service in self.drop_ins:
                self.write(file.with_suffix(".services") / f"{service}.toml", f"port = {port}\n{CHECK}\n")
            else:
                lines.append(f"services.{service} = {{ port = {port}, {CHECK} }}")
        self.write(file, "\n".join(lines) + "\n")

    def take_out(self, instance: Instance, hold: str | None = None) -> None:
        service, machine = instance
        command = ["hold", "--reason", hold] if hold else ["drain"]
        self.command(machine, *command, "--instance", service)
        self.out[instance] = hold

    def put_back(self, instance: Instance) -> None:
        service, machine = instance
        hold = self.out.pop(instance)
        self.command(machine, "hold" if hold else "drain", "--cancel", "--instance", service)

    def roll(self, step: str, machines: list[int], version: str) -> None:
        with self.unnoticed(step):
            for machine in machines:
                self.restarting = machine
                self.daemons[machine].terminate()
                self.daemons[machine].wait()
                self.running[machine] = version
                self.start(machine)
                self.wait_expected()
                self.restarting = None
                time.sleep(SETTLE_SECONDS)

        self.check_member(("web", 1), "up", tags="canary")
        for instance, hold in self.out.items():
            self.check_member(instance, "leaving", maintenance=hold)

    @contextmanager
    def unnoticed(self, step: str) -> Iterator[None]:
        """Requires that no request fails, and that exactly the expected instances get requests, and are in DNS."""
        self.wait_expected()
        time.sleep(PROXY_SECONDS)
        queries, wrong = Counter(), []

        def check_dns(machine: int) -> None:
            for service in self.ports:
                was_restarting = self.restarting == machine
                listed = resolve(self, machine, service)
                queries[machine] += 1
                is_excused = listed is None and (was_restarting or self.restarting == machine)
                if listed != self.expected(service) and not is_excused:
                    wrong.append(f"{time.strftime('%T')} {self.running}: machine {machine} has {service} at {listed}")

        with ExitStack() as stack:
            answers = stack.enter_context(load(self, self.ports))
            for machine in self.network.nodes:
                stack.enter_context(repeating(partial(check_dns, machine), QUERY_SECONDS))
            yield

        failed = sum(count for (_, machine), count in answers.items() if machine is None)
        self.summaries.append(
            f"{step}: {failed} of {answers.total()} requests failed, "
            f"and {len(wrong)} of {queries.total()} DNS answers were wrong"
        )
        assert answers.keys() == self.instances - self.out.keys(), f"{step}: requests went to {answers}"
        assert not wrong, "\n".join(wrong[:40])

    def wait_expected(self) -> None:
        for machine in self.network.nodes:
            for service in self.ports:
                self.wait_until(
                    f"{self.expected(service)} at machine {machine}",
                    lambda: resolve(self, machine, service) == self.expected(service),
                )

    def expected(self, service: str) -> set[Instance]:
        return {instance for instance in self.instances - self.out.keys() if instance[0] == service}

    def check_member(self, instance: Instance, state: str, **attributes: str | None) -> None:
        service, machine = instance
        with self.network.inside(PROXY):
            members = json.loads(request(API_PORT, "/v1/members"))["members"]
        [member] = [it for it in members if it["name"] == f"{service}@{address(machine)}"]
        shown = {key: member["attributes"].get(key) for key in attributes}
        assert (member["state"], shown) == (state, attributes), member

    def start(self, machine: int) -> None:
        self.daemons[machine] = self.spawn_program(machine, "run", "--config", self.config_file(machine))

    def command(self, machine: int, *arguments: str) -> None:
        assert self.spawn_program(machine, *arguments).wait() == 0, f"machine {machine} refuses {arguments}"

    def spawn_program(self, machine: int, *arguments: str | Path) -> subprocess.Popen:
        """Starts the machine's version. Each machine has its own /run, where the commands find the daemon's socket."""
        program = self.versions / self.running[machine] / "cluster-host"
        with_own_run = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$HOME/run" /run; exec "$@"', "sh"]
        variables = dict(HOME=self.home(machine), XDG_STATE_HOME=self.home(machine))
        return self.spawn([*with_own_run, program, *arguments], machine, variables)
