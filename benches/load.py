"""Measures what clients cost a daemon with 5,000 members, and whether they can delay its failure detector.

parts:
  queries   CPU time of DNS queries next to Consul's, and of SOA queries, scrapes and idle streams
  deaths    time until a death is reported under each load, and false reports about the loaded daemon

Everything runs in a network namespace of its own.
"""

import json
import statistics
import subprocess
import time

from tests.lab.clients import SOA, count_answers, request
from tests.lab.load import API_PORT, DNS_PORT, MEMBERS, SERVICE_SIZE, TOKEN, Lab, Trio, address, service, streams
from tests.lab.options import daemon_parser
from tests.lab.processes import cpu_seconds, end, isolate, raise_file_limit
from tests.lab.tables import ratio_goal, table

CONSUL_PORT = 8500
CONSUL_DNS_PORT = 8601
IDLE_STREAMS = 450


def main() -> None:
    parser = daemon_parser(__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--deaths", type=int, default=6, help="number of deaths under each load")
    options = parser.parse_args()
    isolate()
    raise_file_limit()

    for name in options.parts:
        with Lab(options) as lab:
            print(PARTS[name](lab), end="\n\n", flush=True)


def queries(lab):
    consul = start_consul_server(lab)
    register_with_consul()
    small = lab.proxy_daemon(SERVICE_SIZE)
    among_ten = query_cost(small, DNS_PORT)
    end(small)

    daemon = lab.proxy_daemon(MEMBERS)
    time.sleep(3)
    ours = query_cost(daemon, DNS_PORT)
    theirs = query_cost(consul, CONSUL_DNS_PORT)
    end(consul)

    # PgBouncer sends an SOA query every second. Faster ones would share their work.
    soa = cost(daemon, lambda: (count_answers(DNS_PORT, "s0", SOA), time.sleep(1.1)), 5)
    scrape = cost(daemon, lambda: request(API_PORT, "/metrics", token=TOKEN), 10)
    with streams(IDLE_STREAMS):
        time.sleep(1)
        idle = cost(daemon, lambda: time.sleep(6), 1) / 60

    def compared(label, other, name, ratio_max):
        ratio = ours / other
        return [label, f"{ours:.3f} ms", f"{name}: {other:.3f} ms", f"{ratio:.2f}", ratio_goal(ratio, ratio_max)]

    lines = [
        compared(f"DNS query for {SERVICE_SIZE} instances", theirs, "Consul", 0.25),
        compared("The same query", among_ten, f"among {SERVICE_SIZE} members", 1.5),
        ["SOA query", f"{soa:.1f} ms", "", "", ""],
        ["Scrape of `/metrics`", f"{scrape:.1f} ms", "", "", ""],
        [f"{IDLE_STREAMS} idle endpoint streams", f"{idle:.1f} % of a core", "", "", ""],
    ]
    return table([f"CPU time among {MEMBERS:,} members", "`cluster-host`", "Comparison", "Ratio", "Goal"], lines)


def register_with_consul():
    # A transaction may have 64 operations.
    for first in range(0, MEMBERS, 25):
        operations = []
        for number in range(first, first + 25):
            node = f"n{number}"
            instance = dict(ID=service(number), Service=service(number), Port=80)
            operations.append(dict(Node=dict(Verb="set", Node=dict(Node=node, Address=address(number)))))
            operations.append(dict(Service=dict(Verb="set", Node=node, Service=instance)))
        request(CONSUL_PORT, "/v1/txn", operations, "PUT")


def query_cost(process, port):
    def query():
        if count_answers(port, "s0") != SERVICE_SIZE:
            raise RuntimeError(f"the answer from port {port} is incomplete")

    return statistics.median(cost(process, query, 1_000) for _ in range(5))


def cost(process, action, times):
    """Returns the process's CPU time for one action, in milliseconds."""
    before = cpu_seconds(process)
    for _ in range(times):
        action()
    return (cpu_seconds(process) - before) * 1000 / times


def deaths(lab):
    trio = Trio(lab)
    lines = []
    idle = None
    for label, load in trio.loads().items():
        earlier = trio.false_downs()
        with load():
            seconds = statistics.mean(trio.death(run / lab.options.deaths) for run in range(lab.options.deaths))
        false_downs = trio.false_downs() - earlier
        idle = idle or seconds
        goal = ratio_goal(float("inf") if false_downs else seconds / idle, 1.25)
        lines.append([label, f"{seconds:.2f} s", str(false_downs), f"{seconds / idle:.2f}", goal if lines else ""])
        lab.wait_until("the recovery", lambda: lab.state("witness", "proxy@127.0.0.1") == "up")
    return table(["Load", "Mean time to report a death", "False `down`", "Ratio to no load", "Goal"], lines)


def start_consul_server(lab):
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
    server = lab.spawn(["consul", "agent", "-config-file", file], stdout=subprocess.DEVNULL)
    lab.wait_until("Consul's leader", lambda: len(request(CONSUL_PORT, "/v1/status/leader")) > len('""\n'))
    return server


PARTS = {"queries": queries, "deaths": deaths}


if __name__ == "__main__":
    main()
