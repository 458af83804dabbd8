"""Measures real daemons that are short of CPU time or lose packets.

All daemons of a run share a network namespace, and each has a cgroup with a CPU quota, so this needs the real root.
"""

import argparse
import os
import random
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from benches.machines import APPLICATION, FIRST_PORT, requests_served
from tests.lab import ROOT
from tests.lab.clients import request
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.network import Namespace, address
from tests.lab.processes import end, run
from tests.lab.tables import marked, table

SECRET = "only for this benchmark, 0123456789abcdef"
OUTAGE_SECONDS = 10
RECOVERY_SECONDS = 30
SHORT_OUTAGE_SECONDS = 0.3
DRAIN_SECONDS_MAX = 30
COLD_START_SECONDS = 45
# All addresses are local, so a TCP packet's source doesn't show who sent it. Each daemon's group does.
FIRST_GROUP = 20_000

CGROUPS_V1 = Path("/sys/fs/cgroup/cpu")
IS_V1 = (CGROUPS_V1 / "cpu.cfs_quota_us").exists()
CGROUPS = CGROUPS_V1 if IS_V1 else CGROUPS_V1.parent
QUOTA_MICROSECONDS_MIN = 1_000
PERIOD_MICROSECONDS = 100_000


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=ROOT / "target/release/cluster-host-bare")
    parser.add_argument("--baseline", type=Path, help="another program to measure too")
    parser.add_argument("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--runs", type=int, default=2)
    parser.add_argument("--jobs", type=int, default=1, help="runs at a time; each needs up to 0.6 cores")
    parser.add_argument("--check", action="store_true", help="only check that the benchmark can run here")
    options = parser.parse_args()

    if os.geteuid() != 0 or not os.access(CGROUPS, os.W_OK):
        return f"error: CPU quotas need write access to {CGROUPS}; run this as root, outside a container"
    if options.check:
        return 0

    programs = [program.resolve() for program in (options.program, options.baseline) if program]
    lines = []
    with ProcessPoolExecutor(options.jobs, max_tasks_per_child=1) as pool:
        # The programs take turns, so that a change in the machine's load affects both.
        runs = {
            name: [pool.submit(measure, name, program) for _ in range(options.runs) for program in programs]
            for name in options.scenarios
        }
        for name, futures in runs.items():
            results = [future.result() for future in futures]
            lines += rows(name, [results[index :: len(programs)] for index in range(len(programs))])
    columns = ["Median, worst", "Baseline"][: len(programs)]
    print(table([f"{options.runs} runs each", *columns, "Goal"], lines))


def measure(name, program):
    _, scenario, _ = SCENARIOS[name]
    with ThrottledCluster(program) as cluster:
        result = scenario(cluster)
    print(program, name, result, file=sys.stderr, flush=True)
    return result


def partition(cluster, cut_off, millicores):
    """Cuts some of 80 daemons off for a while."""
    cluster.grow(80)
    cluster.limit(millicores)
    time.sleep(3)

    zone = cluster.nodes[-cut_off:]
    rest = cluster.nodes[:-cut_off]
    cluster.begin_measurement()
    with cluster.dropping((zone, rest), (rest, zone)):
        time.sleep(OUTAGE_SECONDS)

    seconds = cluster.watch(RECOVERY_SECONDS)
    false_reports = sum((observer in zone) == (subject in zone) for observer, subject in cluster.downs)
    return {"seconds": seconds, "false_reports": false_reports, "datagrams": cluster.datagrams() / len(cluster.nodes)}


def mass_join(cluster, millicores):
    """Doubles a cluster of 30 at once."""
    cluster.grow(30)
    cluster.limit(millicores)
    time.sleep(3)

    cluster.begin_measurement()
    for _ in range(30):
        cluster.start(millicores)
    return {"seconds": cluster.watch(RECOVERY_SECONDS), "false_reports": len(cluster.downs)}


def cold_start(cluster: "ThrottledCluster", size: int, services: int, millicores: int) -> dict[str, float]:
    """Starts daemons with checked services all at once. They share one quota, which their application isn't part of."""
    ports = range(FIRST_PORT, FIRST_PORT + services)
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    requests_served(cluster.spawn([sys.executable, "-c", APPLICATION, *map(str, ports)], **pipes))

    cluster.ports = ports
    cluster.set_quota("", millicores)
    began = now()
    for _ in range(size):
        cluster.start(None)
    launch = now() - began
    return {"seconds": launch + cluster.watch(COLD_START_SECONDS), "false_reports": len(cluster.downs)}


def lost_drains(cluster, size):
    """Drains one node while it can't send, and then three while another node can't receive."""
    cluster.grow(size)
    sender, receiver, *others = random.sample(cluster.nodes, 5)
    listeners = [node for node in cluster.nodes if node != sender]
    return {"seconds": max(cluster.drain_in_outage([sender], listeners), cluster.drain_in_outage(others, [receiver]))}


# Each scenario's title, function, and goals for its worst run.
SCENARIOS = {
    "third-6": (
        "A third of 80 is cut off, with 6 millicores each",
        partial(partition, cut_off=26, millicores=6),
        {"seconds": 20, "false_reports": 0, "datagrams": 675},
    ),
    "third-3": (
        "The same with 3 millicores",
        partial(partition, cut_off=26, millicores=3),
        {"seconds": 30, "datagrams": 984},
    ),
    "three": (
        "Three of 80 are cut off, with 4 millicores",
        partial(partition, cut_off=3, millicores=4),
        {"false_reports": 0},
    ),
    "join": ("30 join 30, with 10 millicores", partial(mass_join, millicores=10), {"false_reports": 0}),
    "cold-start": (
        "24 with ten checked services each start, sharing 180 millicores",
        partial(cold_start, size=24, services=10, millicores=180),
        {"false_reports": 0},
    ),
    "drain-48": ("Drains during a 0.3 s outage, among 48", partial(lost_drains, size=48), {"seconds": 1.5}),
    "drain-96": ("The same among 96", partial(lost_drains, size=96), {"seconds": 1.5}),
}


def rows(name: str, results: list[list[dict[str, float]]]) -> list[list[str]]:
    """Returns a scenario's rows, given each program's runs. The goals apply to the first program."""
    title, _, goals = SCENARIOS[name]
    figures = {
        "seconds": "seconds until all agree",
        "false_reports": "false reports",
        "datagrams": "datagrams per node",
    }

    lines = []
    for key in results[0][0]:
        values = [[result[key] for result in runs] for runs in results]
        goal = marked(f"≤ {goals[key]}", max(values[0]) <= goals[key]) if key in goals else ""
        label = f"… {figures[key]}" if lines else f"{title}: {figures[key]}"
        lines.append([label, *(cell(key, it) for it in values), goal])
    return lines


def cell(key, values):
    unit = "{:.1f}" if key == "seconds" else "{:.0f}"
    shown = statistics.median(values), max(values)
    return ", ".join("never" if value == float("inf") else unit.format(value) for value in shown)


class ThrottledCluster(Cluster):
    """Nodes are numbers from 0, and the first is the only seed. What they know is read from their logs."""

    wait_seconds_max = 60
    poll_seconds = 0.02

    def __init__(self, program):
        super().__init__(parent="/dev/shm")
        self.build = SimpleNamespace(program=program, plugins=None)
        self.nodes = []
        self.processes = []
        self.logs = []
        # The ports of the checked services that each daemon has besides its node.
        self.ports = range(0)
        # For each node, the members that it shows as up, each as its node and its service's port, if any.
        self.up = []
        # Pairs of an observer and the node that it has reported down.
        self.downs = []

        # The addresses aren't in 127/8, because the detector searches further ports at those.
        self.network = Namespace()
        self.network.enter()
        self.network.run_ip("route add local 10.9.0.0/16 dev lo")
        self.network.run_nft(
            "add table ip lab",
            "add chain ip lab sent { type filter hook output priority 0; }",
            "add chain ip lab faults { type filter hook output priority 1; }",
            # Dropping a packet on its way out would give the sender an error.
            "add chain ip lab marked { type filter hook input priority 0; mark 1 drop; }",
        )

        # The quotas have to be the limit, and not the machine's other work.
        self.cgroup = CGROUPS / self.directory.name
        self.cgroup.mkdir()
        self.callback(self.remove_cgroups)
        if IS_V1:
            (self.cgroup / "cpu.shares").write_text("8192")
        else:
            (self.cgroup / "cpu.weight").write_text("800")
            (self.cgroup / "cgroup.subtree_control").write_text("+cpu")

    def remove_cgroups(self):
        self.set_quota("", None)
        for node, process in enumerate(self.processes):
            # A throttled process would need seconds to exit.
            self.set_quota(node, None)
            end(process)
            (self.cgroup / str(node)).rmdir()
        self.cgroup.rmdir()

    def grow(self, size):
        while len(self.nodes) < size:
            self.start(None)
            self.wait_until(f"a cluster of {len(self.nodes)} daemons", self.agrees)
        time.sleep(2)

    def start(self, millicores):
        node = len(self.nodes)
        config = (
            f'cluster = "lab"\nsecret = "{SECRET}"\nseeds = ["{address(0)}"]\nfailure_detector.bind = "{address(node)}"\n'
            f'node = {{ name = "n{node}@{address(node)}", service = "web" }}\n'
        )
        for port in self.ports:
            config += f'[services.s{port}]\nname = "n{node}-{port}@{address(node)}"\nport = {port}\ncheck.http = "/"\n'

        log = self.write(self.config_file(node).with_name("log"), "")
        with log.open("w") as output:
            process = self.start_daemon(node, self.build, config, stderr=output, group=FIRST_GROUP + node)

        (self.cgroup / str(node)).mkdir()
        self.set_quota(node, millicores)
        (self.cgroup / str(node) / "cgroup.procs").write_text(str(process.pid))
        self.nodes.append(node)
        self.processes.append(process)
        self.logs.append(log.open())
        self.up.append(set())

    def limit(self, millicores):
        for node in self.nodes:
            self.set_quota(node, millicores)

    def set_quota(self, node, millicores):
        """Sets a node's quota, or removes it with None. The node "" stands for all of them together."""
        cgroup = self.cgroup / str(node)
        # Below 10 millicores, the period has to be longer than usual.
        period = max(PERIOD_MICROSECONDS, 1_000 * QUOTA_MICROSECONDS_MIN // (millicores or 1_000))
        quota = millicores and max(QUOTA_MICROSECONDS_MIN, period * millicores // 1_000)
        if IS_V1:
            (cgroup / "cpu.cfs_period_us").write_text(str(period))
            (cgroup / "cpu.cfs_quota_us").write_text(str(quota or -1))
        else:
            (cgroup / "cpu.max").write_text(f"{quota or 'max'} {period}")

    def begin_measurement(self):
        self.read_logs()
        self.downs = []
        self.network.run_nft("flush chain ip lab sent", "add rule ip lab sent ip protocol udp counter")

    def datagrams(self):
        return int(re.search(r"packets (\d+)", run("nft", "list chain ip lab sent"))[1])

    @contextmanager
    def dropping(self, *paths):
        """Drops the packets on these paths, each of which is a pair of senders and receivers."""
        for senders, receivers in paths:
            groups = ", ".join(str(FIRST_GROUP + node) for node in senders)
            addresses = ", ".join(map(address, receivers))
            self.network.run_nft(
                f"add rule ip lab faults meta skgid {{ {groups} }} ip daddr {{ {addresses} }} mark set 1"
            )
        yield
        self.network.run_nft("flush chain ip lab faults")

    def read_logs(self):
        for observer, log in enumerate(self.logs):
            for state, subject, port in re.findall(r"node (up|down) .*node=n(\d+)-?(\d*)@", log.read()):
                if state == "up":
                    self.up[observer].add((int(subject), port))
                else:
                    self.up[observer].discard((int(subject), port))
                    self.downs.append((observer, int(subject)))

    def agrees(self):
        self.read_logs()
        members = len(self.nodes) * (1 + len(self.ports))
        return all(len(up | {(node, "")}) == members for node, up in enumerate(self.up))

    def watch(self, seconds):
        """Watches the cluster for this long. Returns the time from which all nodes have had all others up."""
        began = now()
        agreed_after = None
        while now() < began + seconds:
            if not self.agrees():
                agreed_after = None
            elif agreed_after is None:
                agreed_after = now() - began
            time.sleep(0.2)
        return float("inf") if agreed_after is None else agreed_after

    def drain_in_outage(self, senders, receivers):
        """Drains nodes at the start of an outage. Returns the time from its end until all receivers know of all drains."""
        paths = (senders, receivers) if len(senders) == 1 else (self.nodes, receivers)
        with self.dropping(paths):
            began = now()
            for node in senders:
                request(self.api(node), "/v1/node", {"draining": True}, "PATCH", seconds=None)
            time.sleep(max(0, began + SHORT_OUTAGE_SECONDS - now()))

        ended = now()
        while now() < ended + DRAIN_SECONDS_MAX:
            self.read_logs()
            if not any((sender, "") in self.up[receiver] for sender in senders for receiver in receivers):
                return now() - ended
            time.sleep(0.05)
        return float("inf")


if __name__ == "__main__":
    sys.exit(main())
