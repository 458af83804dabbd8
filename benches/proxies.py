"""Measures how soon DNS and HAProxy follow a crash and a dead machine, and what a query costs, next to Consul.

Both systems run on the same four machines, and check the same applications each second. So each fault is measured in
both. The machine 0 has HAProxy, the server of Consul, and a daemon without a node. Each other one has an application.
"""

import json
import os
import signal
import socket
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from benches import queries
from tests.lab import ROOT
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.haproxy import POLL_SECONDS, QUERY, haproxy_recipe, succeeds
from tests.lab.network import address
from tests.lab.options import daemon_parser
from tests.lab.processes import isolate
from tests.lab.tables import ratio_goal

PYTHON = "/usr/bin/python3"
# Name, command, and the highest allowed ratio to Consul, by machine.
APPLICATIONS = {
    1: ("Node", ["node", "-e", "http.createServer((_, response) => response.end('ok')).listen(8080)"], 0.25),
    2: ("uvicorn", f"{PYTHON} -B -m uvicorn --lifespan off --host 0.0.0.0 --port 8080 app:asgi".split(), 0.25),
    3: ("gunicorn, sync", f"{PYTHON} -B -m gunicorn --bind 0.0.0.0:8080 app:wsgi".split(), 1.2),
}
DEAD_MACHINE_RATIO_MAX = 0.25
# Ports of DNS and of HAProxy.
SYSTEMS = {"cluster-host": (8600, 8001), "Consul": (8601, 8002)}
REQUEST_SECONDS = 0.02
# Time without a failed request after which a proxy has followed.
QUIET_SECONDS = 3


def main():
    parser = daemon_parser(__doc__)
    parser.add_argument("--crashes", type=int, default=10, help="number of crashes of each application")
    parser.add_argument("--deaths", type=int, default=6, help="number of dead machines")
    options = parser.parse_args()
    isolate()
    with Site(options) as site:
        crashes = [site.crash(run / options.crashes) for run in range(options.crashes)]
        deaths = [site.kill_machine(run % 3 + 1, run / options.deaths) for run in range(options.deaths)]
    rows = [
        (f"`kill -9` until every machine's DNS reflects it: {name}", [run[machine] for run in crashes], ratio_max)
        for machine, (name, _, ratio_max) in APPLICATIONS.items()
    ]
    rows.append(("Dead machine until the last failed request through HAProxy", deaths, DEAD_MACHINE_RATIO_MAX))
    print("| Mean and maximum | `cluster-host` | Consul | Ratio | Goal |\n|---|---|---|---|---|")
    for row in rows:
        print_row(*row)
    print(f"\n{queries.measure(options)}")


def print_row(name, runs, ratio_max):
    times = [[run[system] for run in runs] for system in SYSTEMS]
    ratio = statistics.mean(times[0]) / statistics.mean(times[1])
    cells = " | ".join(f"{statistics.mean(values):.2f} s, {max(values):.2f} s" for values in times)
    print(f"| {name} | {cells} | {ratio:.2f} | {ratio_goal(ratio, ratio_max)} |")


def wait_for_phase(phase):
    """Spreads the faults evenly over the interval of the checks, after each check has run again."""
    time.sleep(1 + (phase - now()) % 1)


class Site(Cluster):
    poll_seconds = POLL_SECONDS

    def __init__(self, options):
        super().__init__(machines=4, output=subprocess.DEVNULL)
        self.applications = {}
        self.sockets = {system: [] for system in SYSTEMS}
        for machine in self.network.nodes:
            self.start_daemon(machine, options, daemon_config(machine), machine=machine)
            config = self.write(f"{machine}.json", json.dumps(consul_config(machine, self.directory)))
            self.spawn(["consul", "agent", "-config-file", config], machine)
            with self.network.inside(machine):
                for system, (port, _) in SYSTEMS.items():
                    self.sockets[system].append(client := socket.socket(type=socket.SOCK_DGRAM))
                    client.settimeout(1)
                    client.connect(("127.0.0.1", port))
        recipe = haproxy_recipe().replace("option redispatch 1", "retries 0").replace(" check resolvers", " resolvers")
        for system, (dns_port, port) in SYSTEMS.items():
            config = recipe.replace(":8600", f":{dns_port}").replace(":8001", f":{port}")
            self.spawn(["haproxy", "-db", "-f", self.write(f"{system}.cfg", config)], 0)
        self.start_applications()

    def start_applications(self):
        for machine, (_, command, _) in APPLICATIONS.items():
            self.applications[machine] = self.spawn(command, machine, cwd=ROOT / "tests/e2e/liveness/services")
        self.wait_all_up()

    def wait_all_up(self):
        clients = [client for clients in self.sockets.values() for client in clients]
        self.wait_until("all applications", lambda: all(lookup(client) == set(APPLICATIONS) for client in clients))

    def crash(self, phase):
        """Kills the applications. Returns the seconds until all machines know that, by machine and system."""
        wait_for_phase(phase)
        started = now()
        for process in self.applications.values():
            os.killpg(process.pid, signal.SIGKILL)
        seconds = {machine: {} for machine in APPLICATIONS}

        def is_over():
            for system, clients in self.sockets.items():
                answers = [lookup(client) for client in clients]
                if None not in answers:
                    for machine in set(APPLICATIONS).difference(*answers):
                        seconds[machine].setdefault(system, now() - started)
            return all(len(found) == len(SYSTEMS) for found in seconds.values())

        self.wait_until("the reports of the crashes", is_over)
        for process in self.applications.values():
            process.wait()
        self.start_applications()
        return seconds

    def kill_machine(self, machine, phase):
        """Cuts a machine off. Returns the seconds until the start of the last failed request, by system."""
        wait_for_phase(phase)
        last_failure = {}

        def request(system, at):
            with self.network.inside(0):
                if not succeeds(SYSTEMS[system][1]):
                    last_failure[system] = max(at, last_failure.get(system, at))

        with self.network.isolated(machine), ThreadPoolExecutor(64) as pool:
            started = now()
            while len(last_failure) < len(SYSTEMS) or now() < max(last_failure.values()) + QUIET_SECONDS:
                if now() > started + self.wait_seconds_max:
                    raise TimeoutError("the end of the failed requests")
                for system in SYSTEMS:
                    pool.submit(request, system, now())
                time.sleep(REQUEST_SECONDS)
        self.wait_all_up()
        return {system: at - started for system, at in last_failure.items()}


def lookup(client):
    """Returns the machines in the answer for the service, or None after an error."""
    try:
        client.send(QUERY)
        response = client.recv(512)
    except OSError:
        return None
    if response[3] & 15 not in (0, 3):
        return None
    return {machine for machine in APPLICATIONS if b"\0\4" + socket.inet_aton(address(machine)) in response}


def daemon_config(machine):
    node = f'''[node]
name = "web-{machine}"
addresses = ["{address(machine)}:8080"]
check.http = "http://127.0.0.1:8080/"'''
    return f'''cluster = "proxies"
dns = {{ listen = "127.0.0.1:8600", domain = "consul" }}
secret = "only for this benchmark, 0123456789abcdef"
{node if machine else ""}
[topologies.web]
seeds = ["{address(1)}"]
connect = "none"
'''


def consul_config(machine, directory):
    config = {
        "node_name": f"web-{machine}",
        "bind_addr": address(machine),
        "data_dir": str(directory / f"consul-{machine}"),
        "ports": {"dns": SYSTEMS["Consul"][0]},
        "disable_update_check": True,
        "disable_host_node_id": True,
    }
    if machine == 0:
        return config | {"server": True, "bootstrap_expect": 1}
    check = {"http": "http://127.0.0.1:8080/", "interval": "1s", "timeout": "1s"}
    return config | {
        "retry_join": [address(0)],
        "retry_interval": "1s",
        "service": {"name": "web", "port": 8080, "check": check},
    }


if __name__ == "__main__":
    main()
