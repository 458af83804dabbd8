"""Counts the failed requests through HAProxy during faults of the network: with our DNS, and with fixed servers.

Both have the recipe of the guide. Retries can hide a wrong answer, so each case also checks the answers of DNS.
The exit code is 1 after a wrong answer.
The machine 0 has HAProxy and a watcher. The machines 1 and 2 have another service, and 3 and 4 have `web`.
"""

import json
import re
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from tests.lab.clock import repeating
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
from tests.lab.network import PREFIX_BITS, address
from tests.lab.options import daemon_parser
from tests.lab.processes import become_root, in_parallel
from tests.lab.tables import marked

MEMBERS, INSTANCES = (1, 2, 3, 4), (3, 4)
# Ports of HAProxy.
OURS, FIXED = PROXY_PORT, 8002
# In an answer, the second address of a machine is its number plus this one.
SECOND = 100
FURTHER_FAILURES_MAX = 3


def gateway(site):
    """The gateway to all instances fails over twice."""
    with site.expecting({3, 4}, {3}, {4}):
        for _ in range(2):
            with site.network.partitioned((0, 1, 2), INSTANCES):
                time.sleep(3)
            time.sleep(10)
    site.check({3, 4})


def blind_watcher(site):
    """The watcher restarts, and reaches no daemon."""
    with site.expecting({3, 4}):
        with site.network.dropping("ip protocol { tcp, udp } th dport 7950 iif v0", "ip protocol udp oif v0"):
            site.daemons[0].terminate()
            site.daemons[0].wait()
            site.start(0)
            time.sleep(15)
        time.sleep(5)


def service_address(site):
    """An instance loses the first of its two addresses."""
    with site.network.dropping(f"ip daddr {address(4)}"), site.expecting({3, 4}, {3}, {3, 4 + SECOND}):
        time.sleep(20)
        site.check({3, 4 + SECOND})


def proxy_link(site):
    """Only the path between the proxy and one instance fails."""
    with site.network.partitioned([0], [4]), site.expecting({3, 4}):
        time.sleep(20)


def migration(site):
    """A virtual machine freezes, three times."""
    with site.expecting({3, 4}, {3}, {4}):
        for machine, seconds in ((3, 1.5), (4, 2), (3, 3)):
            with site.network.isolated(machine):
                site.daemons[machine].send_signal(signal.SIGSTOP)
                time.sleep(seconds)
            site.daemons[machine].send_signal(signal.SIGCONT)
            time.sleep(6)


CASES = (gateway, blind_watcher, service_address, proxy_link, migration)


def main():
    parser = daemon_parser(__doc__)
    options = parser.parse_args()
    become_root()
    results = in_parallel(count_failures, [(options, case) for case in CASES])
    print("| Failed requests | `cluster-host` | Fixed servers | All requests | Goal |\n|---|---|---|---|---|")
    for case, (ours, fixed, requests) in zip(CASES, results):
        goal = marked(f"≤ {FURTHER_FAILURES_MAX} more", ours <= fixed + FURTHER_FAILURES_MAX)
        print(f"| {case.__doc__} | {ours} | {fixed} | {requests} | {goal} |")


def count_failures(options, case):
    with Site(options) as site, ThreadPoolExecutor(128, initializer=site.network.machines[0].enter) as pool:
        site.start_proxies()
        requests = {OURS: [], FIXED: []}

        def request():
            for port, results in requests.items():
                results.append(pool.submit(succeeds, port, timeout=10))

        with repeating(request, 0.2):
            case(site)
        assert any(it.result() for it in requests[FIXED]), "no request has succeeded"
        return *(sum(not it.result() for it in results) for results in requests.values()), len(requests[OURS])


def second_address(machine):
    return address(machine).replace("10.9.", "10.8.")


class Site(Cluster):
    poll_seconds = POLL_SECONDS

    def __init__(self, options):
        super().__init__(machines=5, output=subprocess.DEVNULL)
        self.options = options
        self.daemons = {}
        for machine in self.network.nodes:
            self.network.machines[machine].run_ip(f"addr add {second_address(machine)}/{PREFIX_BITS} dev eth0")
            self.start(machine)
        self.wait_until("the instances", lambda: self.lookup() == set(INSTANCES))

    def start(self, machine):
        node = f'''[node]
name = "n@{address(machine)}"
service = "{"web" if machine in INSTANCES else "other"}"
addresses = ["{address(machine)}:8080", "{second_address(machine)}:8080"]'''
        config = f'''secret = "the secret of the benchmark"
{node if machine else 'dns = { listen = "127.0.0.1:8600", domain = "consul" }'}
[topologies.list]
strategy = "epmd"
config.hosts = {json.dumps([f"n@{address(member)}" for member in MEMBERS])}
connect = "none"'''
        self.daemons[machine] = self.start_daemon(machine, self.options, config, machine=machine)

    def start_proxies(self):
        for machine in INSTANCES:
            start_application(self, machine)
        servers = "\n".join(f"server web{machine} {address(machine)}:8080 check" for machine in INSTANCES)
        fixed = re.sub("server-template.*", servers, haproxy_recipe()).replace(f":{OURS}", f":{FIXED}")
        start_haproxy(self, OURS, haproxy_recipe())
        start_haproxy(self, FIXED, fixed)
        # HAProxy tolerates a failed check only after several good ones.
        time.sleep(8)

    def lookup(self):
        """Returns the numbers of the addresses in DNS, or None without a response."""
        with self.network.inside(0), socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(1)
            client.sendto(QUERY, ("127.0.0.1", 8600))
            try:
                response = client.recv(512)
            except OSError:
                return None
        numbers = {address(it): it for it in MEMBERS} | {second_address(it): it + SECOND for it in MEMBERS}
        return {number for ip, number in numbers.items() if b"\0\4" + socket.inet_aton(ip) in response}

    def check(self, *allowed):
        assert (answer := self.lookup()) in allowed, f"DNS returns {answer}, and not one of {allowed}"

    def expecting(self, *allowed):
        return repeating(lambda: self.check(None, *allowed), 0.05)


if __name__ == "__main__":
    main()
