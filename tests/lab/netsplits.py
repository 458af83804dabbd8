"""Tests `disconnect_after` with real Erlang nodes.

Each node sends to each other node all the time. A run causes one fault, ends it, and waits until all nodes are
connected and `global` works. It fails if two healthy nodes have lost their connection. The variants run at the same
time, with the Erlang and the CoreDNS on the PATH. The exit code is 1 if a run fails.
"""

import argparse
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from tests.lab import DETECTOR_PORT, ROOT
from tests.lab.clock import now
from tests.lab.erlang.mesh import Mesh, Variant, build, pause, resume, wait_until
from tests.lab.processes import become_root, in_parallel

# Erlang's tick needs at least 45 s.
CLOSING_SECONDS_MAX = 30
HEALING_SECONDS_MAX = 100
# Goal for the times until `node_down` and `nodedown`, as a ratio to the death of a listed node. A median needs several runs.
CLOSING_RATIO_MAX = 1.25
RATIO_RUNS_MIN = 3
# `node_down` takes about a second, so the phase of the pings weighs more, and its median needs more runs.
REPORT_RATIO_RUNS_MIN = 12
PRINTED_LOG_BYTES_MAX = 12_000
# The headers of IPv4 and TCP, with timestamps.
ACKNOWLEDGEMENT_BYTES = 52
VARIANTS = {
    "tcp": Variant("5 nodes"),
    "default": Variant("`disconnect_after: 3_000`", disconnect_after=3000),
    "tls": Variant("TLS, full connections", has_tls=True, message_bytes=50_000),
    "delay": Variant("Round trips of 80 to 120 ms", delay=(0.04, 0.06)),
    "large": Variant("20 nodes", size=20),
    "dns": Variant("DNS, `disconnect_after: 3_000`", disconnect_after=3000, has_dns=True),
    "custom": Variant(
        "The same, with a custom strategy", disconnect_after=3000, has_dns=True, has_custom_strategy=True
    ),
}
# The faults in which it matters who lists the nodes, and who connects them again.
CUSTOM_STRATEGY_FAULTS = ["death", "outage", "split", "restart", "drained_death", "dropped_machine"]
FAULTS = {}


def fault(label, needs_dns=False, extra_seconds=0):
    """Registers a function that causes a fault, and ends it. Its closing may take `extra_seconds` beyond the goal."""

    def register(function):
        function.label, function.needs_dns, function.extra_seconds = label, needs_dns, extra_seconds
        FAULTS[function.__name__] = function
        return function

    return register


class Run:
    """One fault. `victims` are the nodes whose connections may be closed."""

    def __init__(self, mesh):
        self.mesh = mesh
        self.candidates = random.sample(mesh.nodes, len(mesh.nodes))
        self.victims, self.problems = [], []
        self.closing_seconds = self.report_seconds = None
        # Time until the vote, if the machine is cut off.
        self.vote_seconds = 1.1 + mesh.variant.disconnect_after / 1000

    def take(self, count=1):
        nodes = [self.candidates.pop() for _ in range(count)]
        self.victims += nodes
        return nodes

    @property
    def healthy(self):
        return [node for node in self.mesh.nodes if node not in self.victims]

    def await_closing(self):
        if not wait_until(CLOSING_SECONDS_MAX, lambda: self.mesh.has_lost(self.healthy, self.victims)):
            self.problems.append("the connections were not closed")

    @contextmanager
    def outage_of(self, victim):
        """Cuts off a machine. After the block, it measures the time until the last healthy node has `nodedown`, and `node_down`."""
        self.mesh.isolate([victim])
        began = now()
        yield
        self.await_closing()
        times = [loss.time for loss in self.mesh.losses if loss.subject == victim and loss.observer in self.healthy]
        self.closing_seconds = max(times, default=now()) - began
        reports = [report for report in self.mesh.reports if report.subject == victim and report.time > began]
        first_reports = {report.observer: report.time for report in reversed(reports)}
        if all(node in first_reports for node in self.healthy):
            self.report_seconds = max(first_reports[node] for node in self.healthy) - began

    def kill_machine(self, victim):
        with self.outage_of(victim):
            self.mesh.kill(victim)

    def start_machine(self, victim):
        self.mesh.repair()
        self.mesh.start(victim)
        self.mesh.send_traffic([victim])

    def start_unready(self, node):
        """Restarts a node that DNS does not list. It is connected, and no member of any other node."""
        others = [other for other in self.mesh.nodes if other != node]

        def is_removed():
            time.sleep(0.2)
            return set(self.mesh.call_all(others, f"netsplit_node:is_member({self.mesh.names[node]!r})")) == {"false"}

        self.mesh.dns.omit(node)
        self.mesh.stop(node)
        wait_until(CLOSING_SECONDS_MAX, is_removed)
        self.replace([node], "guarded")
        if not is_removed():
            self.problems.append(f"n{node} is a member")

    def require_kept(self, text=None):
        """Waits for a text in a log, and requires that no connection was closed."""
        if text and not wait_until(CLOSING_SECONDS_MAX, lambda: any(text in line for line in self.mesh.lines)):
            self.problems.append(f"no log has `{text}`")
        if self.mesh.losses:
            self.problems.append("a connection was closed")

    def replace(self, nodes, kind):
        """Restarts nodes one after the other, before the fault."""
        for node in nodes:
            self.mesh.start(node, kind)
            self.mesh.send_traffic([node])
            if not self.mesh.wait_until_complete(HEALING_SECONDS_MAX):
                self.problems.append(f"n{node} does not join")
        if any({loss.observer, loss.subject}.isdisjoint(nodes) for loss in self.mesh.losses):
            self.problems.append("a restart has closed other connections")
        self.mesh.losses.clear()


def sleep(seconds_min, seconds_max):
    time.sleep(random.uniform(seconds_min, seconds_max))


@fault("A machine dies, and starts again")
def death(run):
    run.kill_machine(*(victims := run.take()))
    if run.mesh.variant.has_custom_strategy and not run.report_seconds:
        run.problems.append("a healthy node has no `node_down`")
    # An open socket would deliver its data after an outage. OTP 29.0.1 keeps that of TLS for some seconds.
    [process] = run.mesh.process_ids(run.healthy[0], with_daemon=False)
    sockets = f"nsenter -t {process} -n ss -Htn state established dst 10.9.0.{victims[0] + 1} and sport != 7950 and dport != 7950"
    if not wait_until(2, lambda: not subprocess.check_output(sockets.split())):
        run.problems.append("a socket is still open")
    run.start_machine(*victims)


@fault("Outage that ends around the vote")
def short_outage(run):
    run.mesh.isolate(run.take())
    sleep(run.vote_seconds - 0.1, run.vote_seconds + 0.7)


@fault("Outage that ends up to 8 s after the closing")
def outage(run):
    run.mesh.isolate(run.take())
    run.await_closing()
    sleep(0, 8 * random.random())


@fault("Outage as long as `disconnect_after`, at least 0.5 s")
def tolerated_outage(run):
    run.mesh.isolate(run.take())
    time.sleep(max(0.5, run.mesh.variant.disconnect_after / 1000))
    run.mesh.repair()
    time.sleep(2)
    run.require_kept()


@fault("Split into two groups")
def split(run):
    run.mesh.isolate(run.take(len(run.mesh.nodes) * 2 // 5))
    sleep(run.vote_seconds, run.vote_seconds + 4)


@fault("One or two nodes only send, or only receive")
def one_way(run):
    sides = [run.take(random.choice([1, 2])), run.healthy]
    run.mesh.cut(*random.sample(sides, 2))
    sleep(run.vote_seconds, run.vote_seconds + 6)


@fault("Two nodes receive only acknowledgements of TCP")
def only_acknowledgements(run):
    """Their TCP keeps sending new data. Without acknowledgements, it does so only until its retransmission time-out."""
    victims = run.take(2)
    run.mesh.cut(run.healthy, victims, f"ip length > {ACKNOWLEDGEMENT_BYTES}")
    run.await_closing()


@fault("One broken link")
def link(run):
    one, other = run.take(2)
    run.mesh.cut([one], [other])
    run.mesh.cut([other], [one])
    sleep(run.vote_seconds + 1, run.vote_seconds + 4)
    run.require_kept()


@fault("Only the port of the detector is blocked")
def blocked_port(run):
    victims = run.take()
    run.mesh.cut(victims, run.healthy, f"th dport {DETECTOR_PORT}")
    run.mesh.cut(run.healthy, victims, f"th dport {DETECTOR_PORT}")
    run.require_kept("the node answers over this connection")


@fault("A node is paused for 3 to 10 s, with or without its daemon")
def paused_node(run):
    pause(processes := run.mesh.process_ids(*run.take(), with_daemon=random.random() < 0.5))
    sleep(3, 10)
    run.require_kept()
    resume(processes)


@fault("A virtual machine is paused")
def paused_machine(run):
    victims = run.take()
    pause(processes := run.mesh.process_ids(*victims, with_daemon=True))
    run.mesh.isolate(victims)
    sleep(run.vote_seconds, run.vote_seconds + 8 * random.random())
    run.mesh.repair()
    resume(processes)


@fault("A member is frozen during an outage of another")
def frozen_member(run):
    processes = run.mesh.process_ids(run.candidates.pop(), with_daemon=random.random() < 0.5)
    run.mesh.isolate(run.take())
    sleep(0, run.vote_seconds + 1)
    pause(processes)
    sleep(1, 3)
    for end in random.sample([run.mesh.repair, lambda: resume(processes)], 2):
        end()
        sleep(0, 2)


@fault("A second outage during the first")
def second_outage(run):
    run.mesh.isolate(run.take())
    sleep(0, run.vote_seconds + 1)
    run.mesh.isolate(run.take())
    run.await_closing() if random.random() < 0.5 else sleep(0, run.vote_seconds)


@fault("A node restarts during an outage of another")
def restart(run):
    run.mesh.isolate(run.take())
    sleep(0, run.vote_seconds + 1)
    run.mesh.start(*(restarted := run.take()))
    run.mesh.send_traffic(restarted)
    sleep(0, 2)


@fault("Outage while a deployment introduces the option")
def deployment(run):
    old = random.sample(run.mesh.nodes, random.choice([1, 2]))
    mixed_outage(run, old, "unguarded")


@fault("Outage with a node that lacks the package")
def plain_node(run):
    mixed_outage(run, run.candidates[:1], "plain")


def mixed_outage(run, old, kind):
    run.replace(old, kind)
    run.mesh.isolate(run.take())
    run.require_kept("`disconnect_after`")
    sleep(1, 2)
    run.mesh.repair()
    run.mesh.wait_until_complete(HEALING_SECONDS_MAX)
    run.require_kept()
    run.replace(old, "guarded")


@fault("A machine dies next to a node that is not ready", needs_dns=True)
def unready_witness(run):
    run.start_unready(run.candidates.pop())
    death(run)


@fault("A machine dies that is not ready", needs_dns=True)
def unready_death(run):
    run.start_unready(run.candidates[-1])
    death(run)


@fault("A machine dies 8 s after DNS has dropped it", needs_dns=True)
def drained_death(run):
    run.mesh.dns.omit(run.candidates[-1])
    time.sleep(8)
    death(run)


@fault("A machine dies during a rolling deployment with readiness", needs_dns=True)
def rolling_death(run):
    victim, *replaced = run.take(3)
    with run.outage_of(victim):
        run.mesh.kill(victim)
        for node in replaced:
            run.mesh.dns.omit(node)
            sleep(0, 2)
            run.mesh.stop(node)
            run.mesh.start(node)
            run.mesh.send_traffic([node])
            sleep(0, 2)
    run.start_machine(victim)


@fault("A node hangs for 1 to 14 s, DNS drops it, and its machine dies", needs_dns=True, extra_seconds=3)
def hang_and_death(run):
    [victim] = run.take()
    pause(processes := run.mesh.process_ids(victim, with_daemon=random.random() < 0.7))
    run.mesh.dns.omit(victim)
    sleep(1, 14)
    with run.outage_of(victim):
        for process in reversed(processes):
            os.kill(process, signal.SIGKILL)
    run.start_machine(victim)


@fault("A machine is paused for 12 to 25 s, and DNS drops it", needs_dns=True)
def dropped_machine(run):
    """The pause follows the cut, so the connections have data in flight, and end at different times."""
    [victim] = run.take()
    processes = run.mesh.process_ids(victim, with_daemon=True)
    with run.outage_of(victim):
        sleep(0, 0.3)
        pause(processes)
        run.mesh.dns.omit(victim)
        sleep(12, 25)
    run.mesh.repair()
    resume(processes)


def main():
    options = parse_arguments()
    become_root()
    options.logs.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        build(Path(directory), options.program)
        jobs = [(options, name, index, Path(directory)) for index, name in enumerate(options.variants)]
        records = sum(in_parallel(run_series, jobs), [])
    for key, labels in (("fault", FAULTS), ("variant", VARIANTS)):
        print(table(records, key, labels))
    is_late = print_closing_times([record for record in records if record["variant"] == "dns"])
    is_late |= print_strategy_times([record for record in records if record["fault"] == "death"])
    failed = [record for record in records if record["problems"]]
    for record in failed:
        print(f"---- {record['fault']} ({record['variant']}): {'; '.join(record['problems'])}\n{record['log']}")
    print(
        f"test result: {'FAILED' if failed or is_late else 'ok'}. {len(records) - len(failed)} passed; {len(failed)} failed"
    )
    return 1 if failed or is_late else 0


def fault_parser(suite: str, description: str, faults: dict) -> argparse.ArgumentParser:
    """Returns a parser with the options that the failover suite has too."""
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    epilog = "\n".join(["faults:", *(f"  {name:18}{function.label}" for name, function in faults.items())])
    parser = argparse.ArgumentParser(
        description=description, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--program", type=Path, default=target / "debug/cluster-host", help="the package's program")
    parser.add_argument("--logs", type=Path, default=target / "bench" / suite, help="directory of the logs")
    return parser


def parse_arguments():
    parser = fault_parser("netsplits", __doc__, FAULTS)
    parser.add_argument(
        "--faults",
        nargs="+",
        choices=FAULTS,
        metavar="FAULT",
        help="default: all; with DNS, `death` and those that need DNS",
    )
    parser.add_argument("--variants", nargs="+", choices=VARIANTS, default=list(VARIANTS), help="default: all")
    parser.add_argument("--runs", type=int, default=4, help="runs of each fault in each variant (default: 4)")
    options = parser.parse_args()
    if any(FAULTS[name].needs_dns for name in options.faults or []) and set(options.variants) != {"dns"}:
        parser.error("a fault needs DNS; add --variants dns")
    return options


def run_series(options, variant, index, directory):
    records = []
    with Mesh(VARIANTS[variant], directory, options.logs / f"{index}-{variant}.log") as mesh:
        usual = [name for name in FAULTS if name == "death" or FAULTS[name].needs_dns == mesh.variant.has_dns]
        if mesh.variant.has_custom_strategy:
            usual = CUSTOM_STRATEGY_FAULTS
        for name in (options.faults or usual) * options.runs:
            if not mesh.processes:
                form(mesh)
            records.append(record := run_fault(mesh, name) | dict(variant=variant))
            outcome = f"FAILED: {'; '.join(record['problems'])}; see {mesh.log.name}" if record["problems"] else "ok"
            sys.stdout.write(f"test {name} ({variant}) ... {outcome}\n")
            sys.stdout.flush()
            if record["problems"]:
                list(map(mesh.kill, mesh.nodes))
    return records


def form(mesh):
    list(map(mesh.start, mesh.nodes))
    if not mesh.wait_until_complete(HEALING_SECONDS_MAX):
        raise RuntimeError(f"the cluster does not form; see {mesh.log.name}")
    mesh.send_traffic(mesh.nodes)


def run_fault(mesh, name):
    # The wait moves the fault through the interval of the pings.
    sleep(0.5, 1)
    mesh.losses.clear()
    mesh.lines.clear()
    log_start = mesh.log.tell()
    mesh.note(f"fault {name}")
    FAULTS[name](run := Run(mesh))
    mesh.repair()
    if mesh.dns:
        mesh.dns.omit()
    ended = now()
    complete_at = mesh.wait_until_complete(HEALING_SECONDS_MAX)
    is_hurt = any({loss.observer, loss.subject} <= {*run.healthy} for loss in mesh.losses)
    problems = (
        run.problems + ["healthy nodes lost a connection"] * is_hurt + ["the cluster does not heal"] * (not complete_at)
    )
    mesh.note(f"victims {run.victims}, problems {problems}")
    has_closed = mesh.has_lost(run.healthy, run.victims)
    healing = complete_at - ended if complete_at and has_closed else None
    log = problems and Path(mesh.log.name).read_bytes()[log_start:][:PRINTED_LOG_BYTES_MAX].decode(errors="replace")
    times = dict(healing=healing, closing=run.closing_seconds, report=run.report_seconds)
    return dict(fault=name, problems=problems, is_hurt=is_hurt, has_closed=has_closed, log=log, **times)


def print_closing_times(records):
    """Compares the times until `nodedown` with those of the fault `death`. Returns whether a median misses its goal."""
    groups = defaultdict(list)
    for record in records:
        if record["closing"]:
            groups[FAULTS[record["fault"]]].append(record["closing"])
    if death not in groups:
        return False
    plain, is_late = median(groups[death]), False
    print("| Fault with DNS | Runs | Until `nodedown`: median, worst | Ratio of the median |\n|---|---|---|---|")
    for function, times in groups.items():
        is_missed = median(times) > CLOSING_RATIO_MAX * plain + function.extra_seconds
        is_late |= is_missed and len(times) >= RATIO_RUNS_MIN
        ratio = f"{median(times) / plain:.2f}" + " **MISSED**" * is_missed
        print(f"| {function.label} | {len(times)} | {median(times):.1f} s, {max(times):.1f} s | {ratio} |")
    return is_late


def print_strategy_times(deaths):
    """Compares a custom strategy with the built-in one, which ran at the same time. Returns whether it misses the goal."""
    is_late, rows = False, []
    for message, field, runs_min in (
        ("node_down", "report", REPORT_RATIO_RUNS_MIN),
        ("nodedown", "closing", RATIO_RUNS_MIN),
    ):
        built_in, custom = (
            [it[field] for it in deaths if it["variant"] == name and it[field]] for name in ("dns", "custom")
        )
        if not built_in or not custom:
            return False
        ratio = median(custom) / median(built_in)
        is_judged = len(custom) >= runs_min
        is_missed = is_judged and ratio > CLOSING_RATIO_MAX
        is_late |= is_missed
        verdict = " **MISSED**" * is_missed if is_judged else f" (judged from {runs_min} runs)"
        cells = [f"{median(times):.2f} s, {max(times):.2f} s" for times in (built_in, custom)]
        rows.append(f"| `{message}` | {len(custom)} | {' | '.join(cells)} | {ratio:.2f}{verdict} |")
    print(
        "\n| A machine dies | Runs | Built-in strategy: median, worst | Custom strategy: median, worst | Ratio of the medians |"
    )
    print("|---|---|---|---|---|", *rows, sep="\n")
    return is_late


def table(records, key, labels):
    groups = defaultdict(list)
    for record in records:
        groups[labels[record[key]].label].append(record)
    header = [
        key.capitalize(),
        "Runs",
        "Connections closed",
        "Healthy nodes lost one",
        "Connected again: median, worst",
    ]
    rows = [header, ["---"] * len(header)]
    for label, group in [*groups.items(), ("**All**", records)]:
        healing = [record["healing"] for record in group if record["healing"] is not None]
        counts = [len(group), *(sum(record[field] for record in group) for field in ("has_closed", "is_hurt"))]
        rows.append([label, *map(str, counts), f"{median(healing):.1f} s, {max(healing):.1f} s" if healing else "–"])
    return "\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


if __name__ == "__main__":
    sys.exit(main())
