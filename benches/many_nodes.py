"""Measures clusters of hundreds of real library nodes.

A cluster runs in one process, benches/many-nodes, and in one network namespace. Each node needs about 0.5 % of a core.
"""

import argparse
import random
import re
import shutil
import statistics
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

from tests.lab import ROOT
from tests.lab.network import address, enter_new_namespace
from tests.lab.processes import become_root, cpu_seconds, end_with_parent, run
from tests.lab.tables import marked, table

DRIVER = Path("benches/many-nodes")
SEEDS = [0, 1, 2]
WAIT_SECONDS_MAX = 180
REST_SECONDS = 30
FEW_NODES = 3
# A partition saturates two cores in a larger cluster, and has to drop all TCP, so slow nodes would look unreachable.
# Cutting off only a few nodes is still fine.
PARTITION_NODES_MAX = 100
DEPARTURES = 1_000
DEPARTURES_PER_BATCH = 20
STAYING_NODES = 6

# The addresses aren't in 127/8, because the detector searches further ports at those.
NETWORK = ["link set lo up mtu 1500", "route add local 10.9.0.0/16 dev lo"]
FIREWALL = """table ip lab {
    set dead { type ipv4_addr; }
    chain sent { type filter hook output priority 0; ip saddr @dead ip protocol udp drop; counter; }
    chain deaths { type filter hook input priority 0; ip daddr @dead drop; }
    chain faults { type filter hook input priority 1; }
}"""

ROWS = {
    "packets": ("At rest: packets per node per second", "{:.2f}"),
    "cpu": ("At rest: CPU time per node per second", "{:.1f} ms"),
    "heap": ("Heap per node", "{:,.0f} kB"),
    "lost_page": ("A join that loses a datagram of the list, worst of 2", "{:.2f} s"),
    "replacement": ("A replacement, median of 9", "{:.2f} s"),
    "few_return": (f"{FEW_NODES} nodes return from a partition, median of 3", "{:.2f} s"),
    "third_returns": ("A third returns from a partition, median of 3", "{:.2f} s"),
    "death": ("Until all report a death, median of 11", "{:.2f} s"),
    "search": ("Packets per second that three dead members cost the cluster", "{:,.0f}"),
    "false_reports": ("False reports", "{}"),
}
# The highest value, by row and size.
GOALS = {("lost_page", 25): 1, ("lost_page", 100): 1, ("lost_page", 400): 1, ("search", 400): 53}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--directory", type=Path, default="target/many-nodes", help="where to build the nodes")
    parser.add_argument("--baseline", help="a commit to measure too")
    parser.add_argument("--nodes", type=int, nargs="+", default=[25, 100, 400], help="the cluster sizes")
    options = parser.parse_args()
    become_root()

    directory = options.directory.resolve()
    report(build(ROOT, directory / "current"), options.nodes)
    if options.baseline:
        print(f"\nAt commit {options.baseline}:\n")
        report(build(export(options.baseline, directory / "source"), directory / "baseline"), options.nodes)


def report(program: Path, sizes: list[int]) -> None:
    results = {size: measure(program, size) for size in sizes}
    lines = [[title, *(cell(key, size, results[size]) for size in sizes)] for key, (title, _) in ROWS.items()]
    print(table(["Measurement", *(f"{size} nodes" for size in sizes)], lines), end="\n\n")

    ghosts = count_ghosts(program)
    line = ["Departures that a node still lists", str(ghosts), marked("0", ghosts == 0)]
    print(table([f"{DEPARTURES:,} departures at 5 % loss", "Result", "Goal"], [line]))


def export(commit, directory):
    """Returns a directory with the files of a commit, and the current driver."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "--extract", "--no-same-owner", "--directory", directory], input=archive, check=True)
    shutil.copytree(ROOT / DRIVER, directory / DRIVER, dirs_exist_ok=True)
    return directory


def build(source, target):
    # This keeps the dependencies at the versions that the commit was tested with.
    shutil.copy(source / "Cargo.lock", source / DRIVER)
    run("cargo", "build", "--release", "--manifest-path", source / DRIVER / "Cargo.toml", "--target-dir", target)
    return target / "release/many-nodes"


def cell(key: str, size: int, result: dict[str, float]) -> str:
    if key not in result:
        return "–"

    _, unit = ROWS[key]
    text = unit.format(result[key])
    if value_max := GOALS.get((key, size)):
        return marked(f"{text} (goal: ≤ {unit.format(value_max)})", result[key] <= value_max)
    return text


def measure(program, size):
    with running(program) as cluster:
        cluster.grow(size)
        cluster.settle()
        result = cluster.rest()

        result["lost_page"] = max(cluster.join_with_lost_page() for _ in range(2))
        result["replacement"] = statistics.median(cluster.replace() for _ in range(9))
        result["few_return"] = statistics.median(cluster.split_and_heal(FEW_NODES) for _ in range(3))
        if size <= PARTITION_NODES_MAX:
            result["third_returns"] = statistics.median(cluster.split_and_heal(size // 3) for _ in range(3))

        cluster.settle()
        deaths = [cluster.cut_power() for _ in range(3)]
        cluster.settle()
        result["search"] = (cluster.rest()["packets"] - result["packets"]) * len(cluster.nodes)

        # A report's time depends mostly on when the next ping was due, so three aren't enough for a comparison.
        deaths += [cluster.cut_power() for _ in range(8)]
        result["death"] = statistics.median(deaths)
        cluster.count_false_reports()
        result["false_reports"] = cluster.false_reports

    print(program, size, result, file=sys.stderr, flush=True)
    return result


def count_ghosts(program):
    with running(program) as cluster:
        for _ in range(DEPARTURES // DEPARTURES_PER_BATCH):
            cluster.grow(STAYING_NODES + DEPARTURES_PER_BATCH)
            with fault("numgen random mod 100 < 5 drop"):
                for node in cluster.nodes[STAYING_NODES:]:
                    cluster.leave(node)
                    time.sleep(0.03)
                cluster.wait_for_agreement(cluster.nodes)
        return len(set(cluster.ask("ghosts")))


@contextmanager
def running(program):
    """Yields an empty cluster in a new network namespace."""
    enter_new_namespace()
    run("ip", "-batch", "-", input="\n".join(NETWORK))
    nft(FIREWALL)

    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with subprocess.Popen([program], preexec_fn=end_with_parent, **pipes) as process:
        yield Cluster(process)


@contextmanager
def fault(*rules):
    nft("\n".join(f"add rule ip lab faults {rule}" for rule in rules))
    yield
    nft("flush chain ip lab faults")


def nft(commands):
    return run("nft", "-f", "-", input=commands)


def counted_packets(chain):
    return int(re.search(r"packets (\d+)", nft(f"list chain ip lab {chain}"))[1])


class Cluster:
    def __init__(self, process):
        self.process = process
        # The numbers of the running nodes, oldest first.
        self.nodes = []
        self.started = 0
        self.false_reports = 0

    def ask(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().split()

    def start(self, seeds):
        self.ask("start", address(self.started), *map(address, seeds))
        self.nodes.append(self.started)
        self.started += 1

    def leave(self, node):
        self.ask("leave", address(node))
        self.nodes.remove(node)

    def wait_for_agreement(self, nodes, count=None):
        """Waits until each of these nodes has `count` members up, by default as many as there are of them."""
        count = count or len(nodes)
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while (behind := self.ask("behind", count, *map(address, nodes))) != ["none"]:
            nodes = nodes[int(behind[0]) :]
            if time.monotonic() > deadline:
                raise TimeoutError(f"node {nodes[0]} doesn't have {count} members up")
            time.sleep(0.01)

    def grow(self, size):
        """Starts one node after the other, because a cold start of hundreds would need more cores."""
        while len(self.nodes) < size:
            self.start(SEEDS[:1])
            self.wait_for_agreement(self.nodes[-1:], len(self.nodes))
        self.wait_for_agreement(self.nodes)

    def settle(self):
        """Waits until the copies of all news have gone out."""
        time.sleep(5)

    def rest(self):
        packets = counted_packets("sent")
        cpu = cpu_seconds(self.process)
        time.sleep(REST_SECONDS)

        node_seconds = len(self.nodes) * REST_SECONDS
        # Unread events would count as heap.
        self.count_false_reports()
        return {
            "packets": (counted_packets("sent") - packets) / node_seconds,
            "cpu": 1000 * (cpu_seconds(self.process) - cpu) / node_seconds,
            "heap": int(self.ask("heap")[0]) / 1000 / len(self.nodes),
        }

    def count_false_reports(self, zone=()):
        """Counts the new reports about running nodes, except those between a zone that was cut off and the rest."""
        is_running = set(map(address, self.nodes)).__contains__
        is_in_zone = set(map(address, zone)).__contains__
        for report in self.ask("downs"):
            reporter, subject = report.split(">")
            self.false_reports += is_running(subject) and is_in_zone(reporter) == is_in_zone(subject)

    def join_with_lost_page(self):
        path = f"ip saddr {address(SEEDS[0])} ip daddr {address(self.started)}"
        with fault(f"{path} meta length > 500 numgen inc mod 100000 == 0 counter drop"):
            began = time.monotonic()
            self.start(SEEDS[:1])
            self.wait_for_agreement(self.nodes)
            seconds = time.monotonic() - began
            assert counted_packets("faults") == 1

        self.leave(self.nodes[-1])
        self.wait_for_agreement(self.nodes)
        return seconds

    def replace(self):
        time.sleep(1)
        began = time.monotonic()
        self.start(SEEDS)
        self.wait_for_agreement(self.nodes)
        self.leave(self.nodes[len(SEEDS)])
        self.wait_for_agreement(self.nodes)
        return time.monotonic() - began

    def split_and_heal(self, count):
        """Cuts off some nodes, including one seed, and returns how long they take to return."""
        self.settle()
        self.count_false_reports()
        zone = self.nodes[len(SEEDS) - 1 :][:count]
        addresses = "{ " + ", ".join(map(address, zone)) + " }"

        # A TCP connection to a local address also comes from that address, so the rules can't tell its side.
        with fault(
            f"ip saddr {addresses} ip daddr != {addresses} drop",
            f"ip saddr != {addresses} ip daddr {addresses} drop",
            "ip protocol tcp drop",
        ):
            self.wait_for_agreement(zone)
            self.wait_for_agreement([node for node in self.nodes if node not in zone])
            # Each partition ends in another phase of the nodes' timers.
            time.sleep(5 + random.random())

        began = time.monotonic()
        self.wait_for_agreement(self.nodes)
        seconds = time.monotonic() - began
        self.count_false_reports(zone)
        return seconds

    def cut_power(self):
        time.sleep(1 + random.random())
        victim = self.nodes[-1]
        nft(f"add element ip lab dead {{ {address(victim)} }}")
        began = time.monotonic()
        self.leave(victim)
        self.wait_for_agreement(self.nodes)
        return time.monotonic() - began


if __name__ == "__main__":
    main()
