"""Rolls a cluster to a new version and back, under load through HAProxy, and kills machines on the way.

The machine 0 has HAProxy and a watcher, which is upgraded too. Each other machine has an instance of `web`. The command
line of the old version follows the events of each daemon, and that of the other version queries it. The set-up
`services` has several services on each machine instead, and only needs each version's `cluster-host`.
"""

import argparse
import json
import signal
import socket
import statistics
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace

from tests.lab.clients import request
from tests.lab.clock import now, repeating
from tests.lab.cluster import Cluster
from tests.lab.haproxy import (
    POLL_SECONDS,
    PROXY_PORT,
    QUERY,
    haproxy_recipe,
    start_application,
    start_haproxy,
    succeeds,
)
from tests.lab.network import address
from tests.lab.processes import become_root, end, in_parallel, read_lines
from tests.lab.upgrade.services import Services

WATCHER, INSTANCES = 0, (1, 2, 3, 4)
MACHINES = (WATCHER, *INSTANCES)
OTHER = {"old": "new", "new": "old"}
SECRET = "the secret of the test for upgrades"
TOPOLOGY = '[topologies.lan]\nconnect = "none"'
REQUEST_SECONDS = 0.05
# A single report takes 0.9 to 1.4 s, by the time since the last ping. So the medians of several deaths are compared.
DEATH_RATIO_MAX = 1.5
# The wait of the guide between `drain` and the stop.
DRAIN_SECONDS = 3
# Longer than the grace period of a daemon, after which a false report would come.
SETTLE_SECONDS = 6


def main():
    parser = argparse.ArgumentParser(prog=__package__, description=__doc__)
    parser.add_argument("directory", type=Path, help="has the directories old and new, from install.sh")
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    options = parser.parse_args()
    become_root()
    results = in_parallel(run, [(options.directory.resolve(), setup) for setup in options.setups])
    return 0 if all(results) else 1


def run(versions, setup):
    """Returns whether the set-up has passed."""
    with (versions / f"{setup}.log").open("wb") as log, SETUPS[setup](versions, log) as site:
        try:
            print(f"test {setup} ... ok: {site.exercise()}", flush=True)
            return True
        except (AssertionError, OSError):
            print(f"test {setup} ... FAILED with {site.running}; see {log.name}\n{traceback.format_exc()}", flush=True)
            return False


def roll_forward_and_back(site):
    site.form()
    with site.load() as requests:
        control = statistics.median(map(site.kill, 2 * INSTANCES))
        site.roll([1, 3], "new")
        deaths = list(map(site.kill, INSTANCES))
        site.roll([WATCHER], "new")
        mixed = statistics.median([*deaths, *map(site.kill, INSTANCES)])
        site.roll([2, 4], "new")
        site.roll([3, WATCHER, 4, 1, 2], "old")
    failed = [(start, stop) for start, stop, is_ok in requests if not is_ok]
    # A machine that dies takes its requests in flight with it.
    lost = sum(any(start < reported and died < stop for died, reported in site.deaths) for start, stop in failed)
    summary = (
        f"{len(failed) - lost} of {len(requests)} requests failed, and {lost} during a death; "
        f"a death took {mixed:.2f} s with two versions, and {control:.2f} s with one: ratio {mixed / control:.2f}"
    )
    assert len(failed) == lost and mixed <= DEATH_RATIO_MAX * control, summary
    return summary


def name(machine):
    return f"web@{address(machine)}"


class FixedList(Cluster):
    """Daemons next to applications that keep running."""

    discovery = f'{TOPOLOGY}\nstrategy = "epmd"\nconfig.hosts = {json.dumps([*map(name, INSTANCES)])}'
    poll_seconds = POLL_SECONDS

    def __init__(self, versions, log):
        super().__init__(len(MACHINES), output=log)
        self.versions, self.daemons, self.deaths = versions, {}, []
        self.running, self.restarting = dict.fromkeys(MACHINES, "old"), None
        # For each machine, its events with their times, and the process that follows them.
        self.events, self.followers = {}, {}

    def exercise(self):
        """Runs the test, and returns its summary."""
        return roll_forward_and_back(self)

    def form(self):
        for machine in INSTANCES:
            self.prepare(machine)
        for machine in MACHINES:
            self.start(machine)
        self.wait_complete()
        start_haproxy(self, PROXY_PORT, haproxy_recipe())

    @contextmanager
    def load(self):
        """Yields a list that receives the start, the end and the success of each request."""
        requests = []

        def send():
            start, is_ok = now(), succeeds(PROXY_PORT, timeout=10)
            requests.append((start, now(), is_ok))

        with ThreadPoolExecutor(64, initializer=self.network.machines[WATCHER].enter) as pool:
            with repeating(lambda: pool.submit(send), REQUEST_SECONDS):
                yield requests

    def roll(self, machines, version):
        for machine in machines:
            self.replace(machine, version)
        with self.touching():
            time.sleep(SETTLE_SECONDS)

    def replace(self, machine, version):
        """Restarts only the daemon, so even its own node must stay up, and its saved state must continue."""
        with self.touching():
            epoch = self.members(machine)["epoch"]
            if machine != WATCHER:
                self.command(machine, "attributes", f"next={version}")
            self.restart(machine, version, self.wait_complete)
            after = self.members(machine)
            has_attribute = all(
                member["attributes"].get("next") == version for member in after["members"] if member["self"]
            )
            assert after["epoch"] == epoch and has_attribute, f"machine {machine} has lost its state"

    def restart(self, machine, version, wait):
        self.restarting = machine
        self.daemons[machine].terminate()
        self.daemons[machine].wait()
        self.running[machine] = version
        self.start(machine)
        wait()
        self.restarting = None

    def kill(self, victim):
        """Returns the seconds until all other machines report the death. Then the machine starts again."""
        survivors = set(MACHINES) - {victim}
        with self.touching(victim):
            with self.network.isolated(victim):
                died = now()
                self.daemons[victim].send_signal(signal.SIGSTOP)
                self.wait_until(
                    "the reports of a death", lambda: all(name(victim) in self.losses(it, died) for it in survivors)
                )
                reported = max(self.losses(it, died)[name(victim)] for it in survivors)
                # The victim must be gone before its network returns, or it would answer and be `up` again.
                end(self.daemons[victim])
                self.deaths.append((died, now()))
            self.start(victim)
            self.wait_complete()
        return reported - died

    @contextmanager
    def touching(self, *touched):
        """Checks that all other instances stay up, and in DNS. The retries of HAProxy could hide their loss."""
        began, untouched = now(), set(INSTANCES) - set(touched)
        with repeating(lambda: self.check_dns(untouched), REQUEST_SECONDS):
            yield
        for machine in set(MACHINES) - set(touched):
            assert self.followers[machine].poll() is None, f"the old client cannot follow machine {machine}"
            lost = self.losses(machine, began).keys() - map(name, touched)
            assert not lost, f"machine {machine} has lost {lost}"

    def losses(self, machine, since):
        """Returns the time at which a machine first reported each node as down or left."""
        events = [(at, json.loads(line)) for at, line in self.events[machine] if at >= since]
        return {event["node"]: at for at, event in reversed(events) if event["type"] in ("node_down", "node_left")}

    def check_dns(self, expected, absent=(), query=QUERY):
        watcher, was_restarting = self.daemons[WATCHER], self.restarting == WATCHER
        with self.network.inside(WATCHER), socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(5)
            client.connect(("127.0.0.1", 8600))
            client.send(query)
            try:
                response = client.recv(512)
            except OSError:
                assert was_restarting or self.restarting == WATCHER or watcher is not self.daemons[WATCHER], (
                    "DNS does not answer"
                )
                return
        listed = {machine for machine in INSTANCES if b"\0\4" + socket.inet_aton(address(machine)) in response}
        assert listed >= set(expected) and listed.isdisjoint(absent), f"DNS has the machines {listed}"

    def wait_complete(self):
        """Waits until each daemon has all instances up, and each of them answers its failure detector."""

        def is_complete(machine):
            time.sleep(0.1)
            result = self.members(machine)
            up = {member["name"] for member in result.get("members", []) if member["state"] == "up"}
            return up == set(map(name, INSTANCES)) and not result.get("unconfirmed") and not result.get("unwatched")

        for machine in MACHINES:
            self.wait_until(f"all instances at machine {machine}", lambda: is_complete(machine))
            if machine not in self.followers:
                follow = self.client(machine, "old", "events", "--follow", "--json")
                self.followers[machine] = self.spawn(follow, machine, stdout=subprocess.PIPE)
                self.events[machine] = read_lines(self.followers[machine])
            result = self.members(machine)
            position = (result["epoch"], result["revision"])
            self.wait_until(f"the events of machine {machine}", lambda: self.has_followed(machine, *position))

    def has_followed(self, machine, epoch, revision):
        last = [json.loads(line) for _, line in self.events[machine][-1:]]
        return any(event["epoch"] == epoch and event["revision"] >= revision for event in last)

    def members(self, machine):
        command = self.client(machine, OTHER[self.running[machine]], "members", "--json")
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, stderr=self.output).stdout or "{}")

    def command(self, machine, *arguments):
        process = self.spawn(self.client(machine, OTHER[self.running[machine]], *arguments), machine)
        assert process.wait() == 0, f"machine {machine} refuses {arguments}"

    def client(self, machine, version, *arguments):
        return [self.versions / version / "cluster-host", *arguments, "--api", self.api(machine)]

    def prepare(self, machine):
        start_application(self, machine)

    def node(self, machine):
        return 'node = { service = "web", port = 8080, check.http = "/" }'

    def start(self, machine):
        role = self.node(machine)
        if machine == WATCHER:
            role = 'dns = { listen = "127.0.0.1:8600", domain = "consul" }'
        config = f'secret = "{SECRET}"\n{role}\n{self.discovery}'
        installed = self.versions / self.running[machine]
        build = SimpleNamespace(program=installed / "cluster-host", plugins=installed / "plugins")
        variables = dict(STATE_DIRECTORY=self.home(machine) / "state")
        self.daemons[machine] = self.start_daemon(machine, build, config, machine=machine, variables=variables)


class Seeds(FixedList):
    """The same with two seeds, in a network without multicast."""

    discovery = f'cluster = "upgrade"\nseeds = ["{address(1)}", "{address(2)}"]'

    def form(self):
        self.network.block("ip daddr 224.0.0.0/4")
        super().form()


class Maintenance(Seeds):
    """Only the primary serves. The other instances are held or drained, and no step may lose any of that."""

    PRIMARY = 3
    PRIMARY_QUERY = QUERY[:12] + b"\7primary" + QUERY[12:]
    EXPECTED = {
        name(1): ("leaving", {"maintenance": "backup"}),
        name(2): ("leaving", {}),
        name(3): ("up", {"roles": "primary", "tags": "canary"}),
        name(4): ("leaving", {"maintenance": "disk"}),
    }

    def exercise(self):
        self.form()
        self.hold_instance()
        self.command(2, "drain")
        self.command(3, "attributes", "tags=canary")
        self.command(4, "hold", "--reason", "disk")
        self.wait_expected()

        others = set(INSTANCES) - {self.PRIMARY}
        with repeating(lambda: self.check_dns([self.PRIMARY], others), REQUEST_SECONDS):
            for version in ("new", "old", "new"):
                for machine in (1, 3, WATCHER, 2, 4):
                    self.restart(machine, version, self.wait_expected)
                    self.check_dns([self.PRIMARY], others, self.PRIMARY_QUERY)
        return "both holds, a drain, a role and an attribute have lasted through 15 restarts"

    def hold_instance(self) -> None:
        # `hold --instance` only finds a daemon at its default socket.
        request(self.api(1), "/v1/node", {"hold": "backup"}, "PATCH", seconds=None)

    def node(self, machine):
        role = json.dumps(["true" if machine == self.PRIMARY else "false"])
        return f'node = {{ service = "web", port = 8080, check.http = "/", roles.primary.exec = {role} }}'

    def wait_expected(self):
        def is_expected(machine):
            time.sleep(0.1)
            result, shown = self.members(machine), {}
            for member in result.get("members", []):
                attributes = member["attributes"].items()
                chosen = {key: value for key, value in attributes if key in ("maintenance", "roles", "tags")}
                shown[member["name"]] = (member["state"], chosen)
            return shown == self.EXPECTED and not result.get("unconfirmed")

        for machine in MACHINES:
            self.wait_until(f"the holds, the drain and the role at machine {machine}", lambda: is_expected(machine))


class Elixir(FixedList):
    """Releases with the package, and gossip by multicast. On machine 4, the package runs the other version's program."""

    discovery = f'{TOPOLOGY}\nstrategy = "authenticated_gossip"'
    package_discovery = f"""failure_detector: [secret: "{SECRET}"],
        topologies: [lan: [strategy: "authenticated_gossip", config: [secret: "{SECRET}"]]]"""

    def prepare(self, machine):
        # An epmd that Erlang starts would outlive the test.
        self.spawn(["epmd"], machine)

    def wait_complete(self):
        """Also waits for the Erlang connections, because a member that isn't dialed can be up without one."""
        super().wait_complete()
        for machine in INSTANCES:
            others = {name(other) for other in INSTANCES if other != machine}
            self.wait_until(f"the connections of machine {machine}", lambda: self.connected_nodes(machine) == others)

    def connected_nodes(self, machine):
        with self.network.inside(machine), closing(HTTPConnection("127.0.0.1", 8080, timeout=10)) as connection:
            connection.request("GET", "/")
            return set(connection.getresponse().read().decode().split())

    def replace(self, machine, version):
        if machine == WATCHER:
            return super().replace(machine, version)
        with self.touching(machine):
            self.command(machine, "drain")
            time.sleep(DRAIN_SECONDS)
            self.restart(machine, version, self.wait_complete)

    def start(self, machine):
        if machine == WATCHER:
            return super().start(machine)
        version = self.running[machine]
        is_mixed = machine == 4 and "new" in self.running.values()
        program = self.versions / (OTHER[version] if is_mixed else version) / "package/priv/cluster-host"
        options = f"""[program: "{program}", api: [listen: "{self.api(machine)}"], {self.package_discovery},
            node: [attributes: [service: "web"], addresses: ["{address(machine)}:8080"]]]"""
        variables = dict(
            SHOP_CLUSTER=options,
            RELEASE_DISTRIBUTION="name",
            RELEASE_NODE=name(machine),
            RELEASE_COOKIE="upgrade",
            RELEASE_MODE="interactive",
            ERL_FLAGS="-start_epmd false",
        )
        self.home(machine).mkdir(exist_ok=True)
        self.daemons[machine] = self.spawn([self.versions / version / "release/bin/shop", "start"], machine, variables)


class ElixirSeeds(Elixir, Seeds):
    """The same with two seeds."""

    discovery = Seeds.discovery
    package_discovery = f'cluster: "upgrade", secret: "{SECRET}", seeds: ["{address(1)}", "{address(2)}"]'


SETUPS = {
    "services": Services,
    "list": FixedList,
    "seeds": Seeds,
    "maintenance": Maintenance,
    "elixir": Elixir,
    "elixir-seeds": ElixirSeeds,
}

if __name__ == "__main__":
    sys.exit(main())
