"""Takes machines from a daemon per service (0.1 and 0.2) to one daemon (0.3) and back, under load through HAProxy.

Every machine's DNS server is queried throughout, because HAProxy's retries could hide an instance that is briefly lost.
"""

import argparse
import json
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO

from tests.lab import ROOT
from tests.lab.clients import request
from tests.lab.clock import now, repeating
from tests.lab.cluster import Cluster
from tests.lab.machines.machine import build_package, enter_namespaces
from tests.lab.network import address
from tests.lab.processes import become_root, in_parallel
from tests.lab.upgrade.installations import ByHand, Packaged, Release
from tests.lab.upgrade.traffic import DNS_PORT, PROXY, Instance, load, resolve, start_instance, start_proxy

VERSIONS = ("0.1", "0.2", "0.3")
API_PORT = 4444
# On a busy machine, a Python server under load can miss the default timeout, which has nothing to do with an upgrade.
CHECK = 'check = { http = "/", timeout = "10s" }'
QUERY_SECONDS = 0.1
# Longer than the grace period of a daemon, after which a false report would come.
SETTLE_SECONDS = 6
# HAProxy needs this long to stop using an instance that has left DNS.
PROXY_SECONDS = 3


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests.lab.upgrade.services", description=__doc__)
    parser.add_argument("--programs", nargs=3, type=Path, required=True, metavar=VERSIONS, help="the daemons")
    parser.add_argument(
        "--systemd",
        nargs=2,
        type=Path,
        metavar=VERSIONS[:2],
        help="use Debian packages, with the units and scripts of these source trees; needs root and systemd-nspawn",
    )
    parser.add_argument("--logs", type=Path, required=True, help="directory for the daemons' logs")
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    options = parser.parse_args()
    if options.systemd:
        enter_namespaces()
    become_root()
    options.logs.mkdir(parents=True, exist_ok=True)

    sources = [*(options.systemd or [ROOT, ROOT]), ROOT]
    releases = {
        version: Release(program.resolve(), source.resolve(), has_daemon_per_table=version != "0.3")
        for version, program, source in zip(VERSIONS, options.programs, sources)
    }
    with TemporaryDirectory() as directory:
        if options.systemd:
            for release in releases.values():
                release.package = build_package(release.program, None, Path(directory), release.source)
        # One at a time, because each has up to 13 daemons. Each still needs a process, for its own network.
        results = [in_parallel(run, [(setup, releases, options.logs)])[0] for setup in options.setups]
    return 0 if all(results) else 1


def run(setup: str, releases: dict[str, Release], logs: Path) -> bool:
    """Returns whether the set-up has passed."""
    name = f"{setup}-systemd" if releases["0.3"].package else setup
    with (logs / f"{name}.log").open("wb") as log, SETUPS[setup](releases, log) as site:
        try:
            site.form()
            site.exercise()
            print(f"test {name} ... ok", flush=True)
            return True
        except (AssertionError, OSError):
            print(f"test {name} ... FAILED with {site.running}; see {log.name}\n{traceback.format_exc()}", flush=True)
            return False


class Site(Cluster):
    """A proxy's machine with a watcher, and machines that each run all services."""

    wait_seconds_max = 60
    poll_seconds = 0.2
    tolerated = (OSError,)
    ports = {"web": 8080, "api": 8081, "mail": 8082, "search": 8083, "billing": 8084}
    servers = (1, 2)

    def __init__(self, releases: dict[str, Release], log: IO) -> None:
        is_packaged = releases["0.3"].package is not None
        # A machine's overlay can't keep its changes on the file system that it covers.
        super().__init__(1 + len(self.servers), output=log, parent="/run" if is_packaged else None)
        self.releases = releases
        self.running: dict[int, str] = {}
        self.restarting: int | None = None
        self.serving = {(service, machine) for service in self.ports for machine in self.servers}
        installation = Packaged if is_packaged else ByHand
        self.machines = [installation(self, it, self.config(it), self.tables(it)) for it in self.network.nodes]

    def exercise(self) -> None:
        raise NotImplementedError

    def tables(self, machine: int) -> list[str]:
        return [] if machine == PROXY else list(self.ports)

    def config(self, machine: int) -> str:
        lines = [
            'cluster = "upgrade"',
            'secret = "the secret of the test for upgrades"',
            f"seeds = {json.dumps([*map(address, self.servers)])}",
            f'api.listen = "127.0.0.1:{API_PORT}"',
            f'dns = {{ listen = "127.0.0.1:{DNS_PORT}", domain = "consul" }}',
        ]
        for table in self.tables(machine):
            lines.append(f"services.{table} = {{ port = {self.ports[table]}, {CHECK} }}")
        return "\n".join(lines) + "\n"

    def form(self) -> None:
        for service, machine in self.serving:
            start_instance(self, machine, self.ports[service])
        for machine in self.network.nodes:
            self.install(machine, "0.1")
        self.wait_expected()
        start_proxy(self, self.ports)

    def roll(self, machines: list[int], version: str) -> None:
        for machine in machines:
            self.restarting = machine
            self.install(machine, version)
            self.wait_expected()
            time.sleep(SETTLE_SECONDS)
            self.restarting = None

            tables = self.tables(machine) if self.releases[version].has_daemon_per_table else []
            count = self.machines[machine].daemon_count()
            assert count == 1 + len(tables), f"machine {machine} runs {count} daemons"

    def install(self, machine: int, version: str) -> None:
        self.running[machine] = version
        self.machines[machine].install(self.releases[version])
        self.wait_until(f"{version} on machine {machine}", lambda: f'version="{version}.' in self.metrics(machine))

    @contextmanager
    def unnoticed(self, step: str) -> Iterator[None]:
        """Requires that no request fails, and that exactly the expected instances get requests, and are in DNS."""
        self.wait_expected()
        time.sleep(PROXY_SECONDS)
        began, queries, wrong = now(), Counter(), []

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
        print(
            f"    {step} ({now() - began:.0f} s): {failed} of {answers.total()} requests failed, "
            f"and {len(wrong)} of {queries.total()} DNS answers were wrong",
            flush=True,
        )
        assert answers.keys() == self.serving, f"requests went to {answers}"
        assert not wrong, "\n".join(wrong[:40])

    def wait_expected(self) -> None:
        for machine in self.network.nodes:
            for service in self.ports:
                self.wait_until(
                    f"{self.expected(service)} at machine {machine}",
                    lambda: resolve(self, machine, service) == self.expected(service),
                )

    def expected(self, service: str) -> set[Instance]:
        return {instance for instance in self.serving if instance[0] == service}

    def check_member(self, instance: Instance, state: str, **attributes: str | None) -> None:
        service, machine = instance
        members = json.loads(self.get(PROXY, "/v1/members"))["members"]
        [member] = [it for it in members if it["name"] == f"{service}@{address(machine)}"]
        shown = {key: member["attributes"].get(key) for key in attributes}
        assert (member["state"], shown) == (state, attributes), member

    def command(self, machine: int, *arguments: str) -> None:
        result = self.machines[machine].command(*arguments)
        assert result.returncode == 0, f"machine {machine} refuses {arguments}: {result.stdout}"

    def old_daemons(self, machine: int) -> int:
        [line] = [it for it in self.metrics(machine).splitlines() if it.startswith("cluster_old_daemons ")]
        return int(line.split()[1])

    def metrics(self, machine: int) -> str:
        return self.get(machine, "/metrics")

    def get(self, machine: int, path: str) -> str:
        with self.network.inside(machine):
            return request(API_PORT, path).decode()


class Tables(Site):
    """Through 0.2 to 0.3, with one service drained and one held. Then back to 0.2, and forward again."""

    DRAINED, HELD = ("search", 1), ("billing", 1)

    def exercise(self) -> None:
        self.command(1, "drain", "--instance", "search")
        self.command(1, "hold", "--instance", "billing", "--reason", "disk")
        self.command(1, "attributes", "--instance", "web", "tags=canary")
        self.serving -= {self.DRAINED, self.HELD}

        with self.unnoticed("from 0.1 to 0.2"):
            self.roll([1, PROXY, 2], "0.2")
        with self.unnoticed("from 0.2 to 0.3"):
            self.roll([1], "0.3")
            assert self.old_daemons(1) == 0, "0.2 counts as too old"
            self.roll([PROXY, 2], "0.3")
        self.check_saved_state()

        self.roll_back()
        with self.unnoticed("to 0.3 again"):
            self.roll([1, PROXY], "0.3")
        self.check_saved_state()

        self.command(1, "drain", "--instance", "search", "--cancel")
        self.command(1, "hold", "--instance", "billing", "--cancel")
        self.serving |= {self.DRAINED, self.HELD}
        self.wait_expected()

    def roll_back(self) -> None:
        """Follows the guide, which holds the machine first.

        A rollback loses the instances' holds and the drains since the upgrade. Other machines may also see the services
        as `down`, until they find the tables' own daemons.
        """
        serving = set(self.serving)
        self.command(1, "drain", "--instance", "mail")
        self.command(1, "hold", "--reason", "rollback")
        self.serving = {instance for instance in serving if instance[1] != 1}
        with self.unnoticed("back to 0.2 while held"):
            self.roll([1, PROXY], "0.2")

        # Only the hold is repeated. The drain from before the upgrade is still there, and that of `mail` is lost.
        self.command(1, "hold", "--instance", "billing", "--reason", "disk")
        self.command(1, "hold", "--cancel")
        self.serving = serving

    def check_saved_state(self) -> None:
        self.check_member(self.DRAINED, "leaving", maintenance=None)
        self.check_member(self.HELD, "leaving", maintenance="disk")
        self.check_member(("web", 1), "up", tags="canary")


class Nodes(Site):
    """Without `[services]`, straight from 0.1 to 0.3, with one node drained and one held."""

    ports = {"web": 8080}
    servers = (1, 2, 3)
    DRAINED, HELD = ("web", 1), ("web", 2)

    def tables(self, machine: int) -> list[str]:
        return []

    def config(self, machine: int) -> str:
        node = "" if machine == PROXY else f'node = {{ service = "web", port = 8080, {CHECK} }}\n'
        return super().config(machine) + node

    def exercise(self) -> None:
        self.command(1, "drain")
        self.command(2, "hold", "--instance", "web", "--reason", "disk")
        self.serving -= {self.DRAINED, self.HELD}

        with self.unnoticed("from 0.1 to 0.3"):
            self.roll([3], "0.3")
            assert self.old_daemons(3) == 0, "a daemon without services has no reason to report old ones"
            self.roll([1, 2, PROXY], "0.3")
        self.check_member(self.DRAINED, "leaving", maintenance=None)
        self.check_member(self.HELD, "leaving", maintenance="disk")

        self.command(2, "hold", "--reason", "rollback")
        with self.unnoticed("back to 0.1"):
            self.roll([3, PROXY, 1, 2], "0.1")


class Skipped(Site):
    """One machine skips 0.2. It must name each daemon that can't see its services, until the last one is upgraded."""

    def exercise(self) -> None:
        self.install(1, "0.3")
        began = now()
        self.wait_until("the metric", lambda: self.old_daemons(1) > 0)
        print(f"    the metric rose after {now() - began:.1f} s", flush=True)
        self.wait_until("the old proxy to lose the services", lambda: resolve(self, PROXY, "web") == {("web", 2)})
        self.check_reported(2)

        self.install(2, "0.2")
        self.check_reported(PROXY)

        self.install(PROXY, "0.2")
        self.wait_expected()
        self.wait_until("the metric to fall", lambda: self.old_daemons(1) == 0)
        self.command(1, "status")

    def check_reported(self, old: int) -> None:
        doctor = ("doctor", "--config", str(self.machines[1].config))
        for arguments in [("status",), doctor]:

            def report() -> str | None:
                result = self.machines[1].command(*arguments)
                lines = [it for it in result.stdout.splitlines() if "too old" in it and address(old) in it]
                return lines[0] if lines and result.returncode != 0 else None

            self.wait_until(f"{arguments[0]} to fail, and to name machine {old}", report)
            print(f"    {arguments[0]}: {report()}", flush=True)

        count = self.old_daemons(1)
        print(f"    cluster_old_daemons {count}", flush=True)
        assert count > 0
        # Any status but 200 is an error. Readiness must not change, or the upgrade would take the machine out.
        self.get(1, "/ready")


SETUPS = {"tables": Tables, "nodes": Nodes, "skipped": Skipped}

if __name__ == "__main__":
    sys.exit(main())
