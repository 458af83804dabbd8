"""Follows examples/languages/README.md: Elixir, Rust and Python services form one cluster on three machines.

The commands come from the guide. They install the last commit from a local git URL, outside the checkout. One machine
takes its daemon from the Debian package instead. A fourth has a watcher, Prometheus and the clients.
"""

import argparse
import http.client
import itertools
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from tests.lab import ROOT
from tests.lab.clock import now, repeating, wait_for
from tests.lab.guides import block, example
from tests.lab.machines.machine import build_package
from tests.lab.network import Network, address
from tests.lab.processes import become_root, end, end_with_parent, run


class Service(NamedTuple):
    language: str
    port: int


SERVICES = {"web": Service("Python", 8080), "prices": Service("Rust", 8081), "shop": Service("Elixir", 8082)}
MACHINES, WITH_PACKAGE, OBSERVER = (0, 1, 2), 1, 3
GUIDE = example("languages")
GUIDE_URL = "https://example.org/libcluster-rs"
WATCHER_PORT, PROMETHEUS_PORT = 4444, 9090
METRICS_PORTS = (4445, 4446)
REQUEST_SECONDS = 0.1
DEATH_SECONDS_MAX = 2
# Longer than the 10 s after which a node is pruned or a topology has to have answered.
REST_SECONDS = 15


def main() -> None:
    options = parse_options()
    installed = options.directory / "installed"
    if not options.reuse:
        install(options, installed)
        # `become_root` may start this suite again, which mustn't install everything a second time.
        sys.orig_argv.append("--reuse")
    become_root()

    logs = options.directory / "logs"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    print(f"The logs are in {logs}.", flush=True)

    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanup:
        shutil.copytree(installed, directory, dirs_exist_ok=True)
        site = Site(Path(directory), logs, cleanup)
        for step in STEPS:
            print(f"test {step.__name__} ... ok: {step(site)}", flush=True)


def parse_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(prog="tests.lab.languages", description=__doc__)
    parser.add_argument("--program", type=path, required=True, help="cluster-host-bare, for the Debian package")
    parser.add_argument("--plugins", type=path, required=True, help="the directory with libstrategy_basic.so")
    parser.add_argument("--directory", type=path, required=True, help="where to keep the builds and the logs")
    parser.add_argument("--reuse", action="store_true", help="run the programs that the last run has installed")
    return parser.parse_args()


def install(options: argparse.Namespace, destination: Path) -> None:
    repository = options.directory / "repository.git"
    run("git", "init", "--bare", "--initial-branch=main", repository)
    # A workflow's checkout is shallow.
    run("git", "-C", repository, "fetch", "--update-shallow", ROOT, "+HEAD:main")

    with tempfile.TemporaryDirectory() as name:
        project = Path(name, "project")
        shutil.copytree(ROOT / "examples/languages", project)
        for manifest in (project / "elixir/mix.exs", project / "rust/Cargo.toml"):
            manifest.write_text(manifest.read_text().replace(GUIDE_URL, repository.as_uri()))

        # Optimized builds would take several times as long.
        commands = block(GUIDE, "cargo install").replace("cargo install", "cargo install --debug")
        environment = os.environ | {
            "CARGO_INSTALL_ROOT": str(project),
            "CARGO_TARGET_DIR": str(options.directory / "build"),
            "CARGO_PROFILE_DEV_DEBUG": "false",
            "CLUSTER_HOST_PROFILE": "dev",
            "CLUSTER_HOST_PROGRAM": "",
            "PATH": f"{project}/bin:{os.environ['PATH']}",
        }
        script = commands.replace(GUIDE_URL, repository.as_uri())
        subprocess.run(["bash", "-euc", script], cwd=project, env=environment, check=True)

        package = build_package(options.program, options.plugins, Path(name))
        run("dpkg-deb", "--extract", package, project / "debian")

        # The release has to work without the project that it was built from.
        shutil.rmtree(project / "elixir")
        shutil.rmtree(destination, ignore_errors=True)
        shutil.move(project, destination)


class Site:
    """The machines. This process moves to the observer's network."""

    def __init__(self, directory: Path, logs: Path, cleanup: ExitStack) -> None:
        self.directory = directory
        self.logs = logs
        self.cleanup = cleanup
        self.network = Network(len(MACHINES) + 1)
        self.network.block("ip daddr 224.0.0.0/4")
        self.network.machines[OBSERVER].enter()
        self.shells = {machine: self.boot(machine) for machine in (*MACHINES, OBSERVER)}

    def boot(self, machine: int) -> subprocess.Popen:
        """Starts a shell with its own /run. Ending it ends all of the machine's processes."""
        programs = "debian/usr/bin" if machine == WITH_PACKAGE else "bin"
        environment = {
            "PATH": f"{self.directory / programs}:{self.directory}/bin:{os.environ['PATH']}",
            "HOME": str(self.directory / f"home-{machine}"),
            "RELEASE_TMP": "/run/shop",
            "ERL_AFLAGS": os.environ.get("ERL_AFLAGS", ""),
            "LANG": "C.UTF-8",
        }
        os.mkdir(environment["HOME"], 0o700)
        command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-eu"]
        with self.network.inside(machine), open(self.logs / f"machine-{machine}.log", "w") as log:
            shell = subprocess.Popen(
                command,
                cwd=self.directory,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                text=True,
                start_new_session=True,
                preexec_fn=end_with_parent,
            )
        self.cleanup.callback(end, shell)
        shell.stdin.write("mount -t tmpfs tmpfs /run\n")
        return shell

    def type(self, machine: int, commands: str) -> None:
        """Runs commands in a machine's shell, and waits for them to succeed."""
        shell = self.shells[machine]
        marker = self.directory / f"done-{machine}"
        own = commands.replace("shop@10.0.0.1", f"shop@{address(machine)}")
        script = own.replace("10.0.0.1", address(0)).replace("10.0.0.2", address(1))
        shell.stdin.write(f"{{\n{script}\n}} < /dev/null\ntouch '{marker}'\n")
        shell.stdin.flush()

        wait_for(f"the commands on machine {machine}", lambda: marker.exists() or shell.poll() is not None)
        assert marker.exists(), f"these commands failed on machine {machine}:\n{script}"
        marker.unlink()

    def start(self, machine: int) -> None:
        self.type(machine, block(GUIDE, "export CLUSTER="))

    def start_watcher(self) -> None:
        config = (self.directory / "python/cluster.toml").read_text()
        (self.directory / "watcher.toml").write_text(config.partition("[node]")[0])
        settings = block(GUIDE, "export CLUSTER=").splitlines()[0]
        self.type(OBSERVER, f"{settings}\ncluster-host run --config watcher.toml &")

    def start_prometheus(self) -> None:
        targets = [f"{address(machine)}:{port}" for machine in MACHINES for port in METRICS_PORTS]
        group = {"targets": [*targets, f"{address(OBSERVER)}:4445"], "labels": {"cluster": "production"}}
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(ROOT / "deploy/prometheus/cluster-host.rules.yml")],
            "scrape_configs": [{"job_name": "cluster-host", "static_configs": [group]}],
        }
        (self.directory / "prometheus.yml").write_text(json.dumps(config))
        self.type(OBSERVER, "prometheus --config.file=prometheus.yml --storage.tsdb.path=/run/prometheus &")


def services_form_one_cluster(site: Site) -> str:
    for machine in MACHINES:
        site.start(machine)
    site.start_watcher()
    wait_for_endpoints(MACHINES)

    for caller, callee in itertools.product(SERVICES, repeat=2):
        answer = get(instance(caller, 0), f"/call/{callee}")
        assert answer.endswith(f" says hello from {SERVICES[callee].language}"), answer
    for machine in MACHINES:
        nodes = " ".join(f"shop@{address(other)}" for other in MACHINES if other != machine)
        expression = 'Node.list() |> Enum.sort() |> Enum.join(" ") |> IO.puts()'
        site.type(machine, f"test \"$(shop/bin/shop rpc '{expression}')\" = '{nodes}'\ncluster-host services")
    return "each of the nine instances lists all nine"


def rolling_deploy_fails_no_request(site: Site) -> str:
    with traffic() as outcomes:
        for machine in MACHINES:
            site.type(machine, block(GUIDE, "kill -QUIT"))
            site.start(machine)
            wait_for_endpoints(MACHINES)
            wait_for_calls(outcomes, machine)

    failures = Counter(outcome for outcome in outcomes if not outcome.is_ok)
    summary = f"{failures.total()} of {len(outcomes)} requests failed"
    assert not failures, f"{summary}: {failures}"
    return summary


def no_alert_fires_at_rest(site: Site) -> str:
    site.start_prometheus()
    daemons = len(MACHINES) * len(METRICS_PORTS) + 1
    wait_for("Prometheus to start", lambda: get(f"127.0.0.1:{PROMETHEUS_PORT}", "/-/ready").endswith("Ready."))
    wait_for("every daemon's hash", lambda: len(query("cluster_topology_members_hash")) == daemons)

    # A pending alert counts too, so there's no need to wait for its `for`.
    deadline = now() + REST_SECONDS
    while now() < deadline:
        alerts = query(f"max_over_time(ALERTS[{REST_SECONDS}s])")
        assert not alerts, alerts
        time.sleep(1)

    hashes = query("cluster_topology_members_hash")
    assert len(hashes) == daemons and len({series["value"][1] for series in hashes}) == 1, hashes
    return f"none was even pending for {REST_SECONDS} s, and {daemons} daemons have the same hash"


def killed_machine_is_gone_from_every_language(site: Site) -> str:
    victim, *survivors = MACHINES
    waiting = set(itertools.product(SERVICES, survivors, SERVICES))
    seconds = {}

    # Without its network, the machine can't reset a connection or refuse a probe.
    with site.network.isolated(victim):
        died = now()
        end(site.shells[victim])
        while waiting:
            assert now() < died + 30, f"these still list the machine: {waiting}"
            for caller, machine, callee in sorted(waiting):
                if lists(instance(caller, machine), callee, survivors):
                    waiting.remove((caller, machine, callee))
                    seconds[SERVICES[caller].language] = now() - died
            time.sleep(0.02)

        # This shows that the rules were being evaluated at rest.
        wait_for("an alert for the dead machine", lambda: query('ALERTS{alertname="ClusterHostDown"}'))

    summary = ", ".join(f"{language} after {after:.2f} s" for language, after in sorted(seconds.items()))
    assert max(seconds.values()) <= DEATH_SECONDS_MAX, summary
    return summary


STEPS = [
    services_form_one_cluster,
    rolling_deploy_fails_no_request,
    no_alert_fires_at_rest,
    killed_machine_is_gone_from_every_language,
]


class Outcome(NamedTuple):
    caller: str
    callee: str
    # The address of the caller's instance.
    through: str
    answer: str

    @property
    def is_ok(self) -> bool:
        return self.answer.endswith(f" says hello from {SERVICES[self.callee].language}")


@contextmanager
def traffic() -> Iterator[list[Outcome]]:
    """Has each language call the other two, without retries. The watcher's endpoints say which instance to ask."""
    outcomes = []

    def send(caller: str, callee: str) -> None:
        listed = json.loads(get(f"127.0.0.1:{WATCHER_PORT}", f"/v1/endpoints/{caller}"))
        through = random.choice(listed["endpoints"])["address"]
        outcomes.append(Outcome(caller, callee, through, get(through, f"/call/{callee}")))

    with ExitStack() as senders:
        for pair in itertools.permutations(SERVICES, 2):
            senders.enter_context(repeating(lambda pair=pair: send(*pair), REQUEST_SECONDS))
        yield outcomes


def wait_for_calls(outcomes: list[Outcome], machine: int) -> None:
    """Waits until each of a machine's instances has called both other languages, and has been called by them."""
    earlier = len(outcomes)

    def has_taken_part(caller: str, callee: str) -> bool:
        calls = [it for it in outcomes[earlier:] if (it.caller, it.callee) == (caller, callee)]
        has_called = any(it.through == instance(caller, machine) for it in calls)
        return has_called and any(it.answer.startswith(instance(callee, machine)) for it in calls)

    for caller, callee in itertools.permutations(SERVICES, 2):
        wait_for(f"calls from {caller} to {callee} on machine {machine}", lambda: has_taken_part(caller, callee))


def wait_for_endpoints(machines: tuple[int, ...]) -> None:
    for caller, machine, callee in itertools.product(SERVICES, machines, SERVICES):
        own = instance(caller, machine)
        wait_for(f"{own} to list every instance of {callee}", lambda: lists(own, callee, machines))
    for service in SERVICES:
        path = f"/v1/endpoints/{service}"
        wait_for("the watcher", lambda: get(f"127.0.0.1:{WATCHER_PORT}", path).count('"address"') == len(machines))


def lists(caller: str, service: str, machines: Iterable[int]) -> bool:
    """Returns whether an instance has exactly these machines as a service's endpoints."""
    return set(get(caller, f"/endpoints/{service}").split()) == {instance(service, it) for it in machines}


def instance(service: str, machine: int) -> str:
    return f"{address(machine)}:{SERVICES[service].port}"


def query(expression: str) -> list[dict]:
    answer = get(f"127.0.0.1:{PROMETHEUS_PORT}", f"/api/v1/query?query={quote(expression)}")
    return json.loads(answer)["data"]["result"]


def get(server: str, path: str) -> str:
    """Returns the body of the answer, or a description of the failure."""
    connection = http.client.HTTPConnection(server, timeout=5)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read().decode().strip()
        return body if response.status == 200 else f"{body} (status {response.status})"
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    finally:
        connection.close()


if __name__ == "__main__":
    main()
