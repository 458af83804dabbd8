"""The part of the benchmark `proxies` that measures the CPU time of a DNS query among 5,000 members, next to Consul's."""

import argparse
import json
import statistics
import subprocess
import time

from tests.lab.clients import count_answers, request
from tests.lab.load import DNS_PORT, MEMBERS, SERVICE_SIZE, Lab, address, service
from tests.lab.processes import cpu_seconds
from tests.lab.tables import ratio_goal, table

CONSUL_PORT = 8500
CONSUL_DNS_PORT = 8601
QUERIES = 1_000
ROUNDS = 5
RATIO_MAX = 0.25
# A transaction of Consul may have 64 operations, and each member needs two.
BATCH = 25


def measure(options: argparse.Namespace) -> str:
    """Returns a table. This needs a network of its own."""
    with Lab(options) as lab:
        consul = start_consul(lab)
        daemon = lab.proxy_daemon(MEMBERS)
        # Both are still saving their members.
        time.sleep(3)
        ours, theirs = query_cost(daemon, DNS_PORT), query_cost(consul, CONSUL_DNS_PORT)

    label = f"DNS query for {SERVICE_SIZE} instances"
    row = [label, f"{ours:.3f} ms", f"{theirs:.3f} ms", f"{ours / theirs:.2f}", ratio_goal(ours / theirs, RATIO_MAX)]
    text: str = table([f"CPU time among {MEMBERS:,} members", "`cluster-host`", "Consul", "Ratio", "Goal"], [row])
    return text


def start_consul(lab: Lab) -> subprocess.Popen[bytes]:
    """Starts a server that has the members in its catalog."""
    config = dict(
        node_name="server",
        data_dir=str(lab.directory / "server"),
        disable_update_check=True,
        disable_host_node_id=True,
        server=True,
        bootstrap_expect=1,
        bind_addr="127.0.0.1",
        ports=dict(dns=CONSUL_DNS_PORT),
    )
    file = lab.write("server.json", json.dumps(config))
    server: subprocess.Popen[bytes] = lab.spawn(["consul", "agent", "-config-file", file], stdout=subprocess.DEVNULL)
    lab.wait_until("Consul's leader", lambda: len(request(CONSUL_PORT, "/v1/status/leader")) > len('""\n'))

    for first in range(0, MEMBERS, BATCH):
        operations: list[object] = []
        for number in range(first, first + BATCH):
            node = f"n{number}"
            instance = dict(ID=service(number), Service=service(number), Port=80)
            operations.append(dict(Node=dict(Verb="set", Node=dict(Node=node, Address=address(number)))))
            operations.append(dict(Service=dict(Verb="set", Node=node, Service=instance)))
        request(CONSUL_PORT, "/v1/txn", operations, "PUT")
    return server


def query_cost(process: subprocess.Popen[bytes], port: int) -> float:
    """Returns the CPU time of one query in milliseconds."""
    rounds: list[float] = []
    for _ in range(ROUNDS):
        before = cpu_seconds(process)
        if any(count_answers(port, "s0") != SERVICE_SIZE for _ in range(QUERIES)):
            raise RuntimeError(f"an answer from port {port} is incomplete")
        rounds.append((cpu_seconds(process) - before) * 1000 / QUERIES)
    return statistics.median(rounds)
