"""Tests what happens to Erlang connections when a source drops a node.

The control has libcluster's rule, and disconnects a node as soon as its source drops it. We close the connection only
if the machine is dead too. That must take little longer, and must never hit a node whose machine answers. Each node
sends to each other node all the time. The variants run at the same time, with the Erlang and the CoreDNS on the PATH.

Where nothing may close at all, the control has dns_cluster's rule, and only ever connects nodes.
"""

import random
import socket
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from math import sqrt
from pathlib import Path
from statistics import mean, median, variance

from tests.lab import DETECTOR_PORT, ROOT
from tests.lab.clock import now
from tests.lab.erlang.mesh import FIXED_PORT, Mesh, Variant, build, pause, resume, wait_until
from tests.lab.name_server import QUERY
from tests.lab.netsplits import CLOSING_SECONDS_MAX, HEALING_SECONDS_MAX, Run, fault_parser, form, sleep
from tests.lab.network import address
from tests.lab.processes import become_root, in_parallel

# How much later than the control's our `nodedown` may come.
DELAY_SECONDS_MAX = 6
# The same with the failure detector. A busy machine can push a single run past this, so it only applies to a series.
DETECTOR_DELAY_SECONDS_MAX = 2
COMPARED_RUNS_MIN = 10
# Share of the runs in which a returning pair may disconnect the healthy nodes. A pair that loses its connections one by
# one does so in about 78 % of the runs, and the goal is 0.6 of that.
PAIR_HARM_MAX = 0.6 * 0.78
# A member is removed 10 s after the drop, and its connection has to survive that too.
REMOVAL_SECONDS = 13
# More connections than fit into a node's backlog.
BACKLOG_FILLERS = 200
TLS_FILES = dict(certfile="node.pem", keyfile="node.key", cacertfile="ca.pem")


@dataclass(frozen=True)
class Setup(Variant):
    size: int = 4
    has_dns: bool = True
    # Some races between a handshake and the closing only show with several schedulers.
    schedulers: int = 4
    # `dns`, `heartbeats`, or dns_cluster's `query`.
    source: str = "dns"
    # `package`, `sidecar`, or for a control, `libcluster` or `dns_cluster`.
    runner: str = "package"
    has_detector: bool = False
    # Whether `disconnect_after` is set.
    has_vote: bool = False
    # Whether the user has turned the closing off, with `prune` or `disconnect_live = "never"`.
    never_closes: bool = False
    # Whether that is the topology's `prune: "never"`, instead of the strategy's `prune: false`.
    never_prunes: bool = False

    @property
    def is_control(self):
        return self.runner in ("libcluster", "dns_cluster")


SETUPS = {
    "dns-control": Setup("DNS, libcluster's rule", runner="libcluster"),
    "dns": Setup("DNS"),
    "dns-detector": Setup("DNS, failure detector", has_detector=True),
    "dns-vote": Setup("DNS, `disconnect_after: 3_000`", has_vote=True, disconnect_after=3000),
    "dns-long-vote": Setup("DNS, `disconnect_after: 20_000`", has_vote=True, disconnect_after=20_000),
    "heartbeats-control": Setup("Heartbeats, libcluster's rule", source="heartbeats", runner="libcluster"),
    "heartbeats": Setup("Heartbeats", source="heartbeats"),
    "heartbeats-detector": Setup("Heartbeats, failure detector", source="heartbeats", has_detector=True),
    "tls": Setup("DNS, TLS, no epmd, full connections", has_tls=True, has_fixed_port=True, message_bytes=50_000),
    "sidecar": Setup("DNS, sidecar", runner="sidecar"),
    "sidecar-tls": Setup("DNS, sidecar, TLS, full connections", runner="sidecar", has_tls=True, message_bytes=50_000),
    "query-control": Setup("dns_cluster's rule", source="query", runner="dns_cluster", never_closes=True),
    "query": Setup("dns_cluster's `query`", source="query", never_closes=True),
    "no-pruning": Setup("DNS, `prune: false`", never_closes=True),
    "never": Setup('DNS, `prune: "never"`', never_closes=True, never_prunes=True),
    "sidecar-never": Setup('DNS, sidecar, `disconnect_live = "never"`', runner="sidecar", never_closes=True),
}
# These take every core, so they run after the others. With one scheduler, all processes wait in the same queue.
BUSY_SETUPS = {
    "busy-control": Setup(
        "TLS, dns_cluster's rule", has_tls=True, schedulers=1, runner="dns_cluster", never_closes=True
    ),
    "busy": Setup("DNS, TLS", has_tls=True, schedulers=1),
}
SETUPS |= BUSY_SETUPS
FAULTS = {}


class FailoverMesh(Mesh):
    def __init__(self, variant, built, log_path):
        super().__init__(variant, built, log_path)
        self.sidecars = {}

    def join_expression(self, node, kind):
        setup = self.variant
        if setup.runner == "sidecar":
            self.start_sidecar(node)
            return "true"
        if setup.runner == "dns_cluster":
            return super().join_expression(node, "plain")

        hosts = ", ".join(f'"{address(other)}"' for other in self.nodes)
        strategy, config = "'Elixir.Netsplit.Strategy'", f'[{{query, "{QUERY}"}}]'
        if setup.source == "heartbeats":
            strategy, config = "'Elixir.Failover.Heartbeats'", f"[{{hosts, [{hosts}]}}]"
        if setup.runner == "libcluster":
            return f"netsplit_node:join_with_libcluster({strategy}, {config})"

        if setup.source == "dns":
            strategy = "'Elixir.Cluster.Strategy.DNSPoll'"
            prune = str(setup.never_prunes or not setup.never_closes).lower()
            config = f'[{{query, <<"{QUERY}">>}}, {{node_basename, <<"shop">>}}, {{polling_interval, 1000}}, {{prune, {prune}}}]'
        topology = f"{{strategy, {strategy}}}, {{config, {config}}}"
        if setup.never_prunes:
            topology += ", {prune, never}"
        source = f"[{{topologies, [{{lab, [{topology}]}}]}}]"
        if setup.source == "query":
            source = f'[{{query, <<"{QUERY}">>}}, {{interval, 1000}}]'
        detector = (
            f"[{{disconnect_after, {setup.disconnect_after}}}]" if setup.has_vote else str(setup.has_detector).lower()
        )
        return f"netsplit_node:join({detector}, {source})"

    def start_sidecar(self, node):
        config = self.directory / f"{node}.toml"
        tls = ", ".join(f'{option} = "{self.built}/{file}"' for option, file in TLS_FILES.items())
        config.write_text(f"""
            node.name = "{self.names[node]}"
            [topologies.lab]
            strategy = "dns"
            config = {{ query = "{QUERY}", polling_interval = "1s" }}
            [topologies.lab.connect.erlang]
            cookie_env = "COOKIE"
            disconnect_live = "{"never" if self.variant.never_closes else "auto"}"
            {f"tls = {{ {tls} }}" if self.variant.has_tls else ""}
        """)
        command = [self.built / "cluster_host/priv/cluster-host", "run", "--config", config]
        command += ["--listen", f"unix:{config}.sock"]
        self.sidecars[node] = self.spawn(command, node, {"COOKIE": "netsplits"}, stdout=self.log, stderr=self.log)

    def kill(self, node):
        super().kill(node)
        if sidecar := self.sidecars.pop(node, None):
            sidecar.kill()
            sidecar.wait()

    def drop(self, node):
        """Has the source drop a node, and returns when the first other node has noticed. Heartbeats stop by themselves."""
        asked = now()
        self.dns.omit(node)

        def times():
            return [drop.time for drop in self.drops if drop.subject == node and drop.time > asked]

        # A sidecar doesn't tell us, so its time includes the wait for the next lookup.
        if self.variant.runner == "sidecar" or self.variant.never_closes:
            return asked
        if not wait_until(CLOSING_SECONDS_MAX, times):
            raise RuntimeError(f"no source drops n{node}; see {self.log.name}")
        return min(times())


def fault(label, applies):
    """Registers a function that causes a fault, for the setups to which it `applies`."""

    def register(function):
        function.label, function.applies = label, applies
        FAULTS[function.__name__] = function
        return function

    return register


def closes(setup):
    """Whether the source decides when a connection closes. The netsplits suite covers the vote."""
    return not (setup.never_closes or setup.has_vote or is_busy(setup))


def keeps(setup):
    return setup.never_closes and not is_busy(setup)


def is_busy(setup):
    return setup in BUSY_SETUPS.values()


def one_of(*names):
    return lambda setup: any(setup == SETUPS[name] for name in names)


def is_ours_with_dns(setup):
    return closes(setup) and setup.source == "dns" and setup.runner != "libcluster"


def measure_closing(run, since):
    run.await_closing()
    times = [loss.time for loss in run.mesh.losses if loss.observer in run.healthy]
    run.closing_seconds = max(times, default=now()) - since


@fault("A machine dies, and its source drops it", closes)
def death(run):
    run.mesh.isolate(victims := run.take())
    run.mesh.kill(*victims)
    measure_closing(run, run.mesh.drop(*victims))
    run.start_machine(*victims)


@fault("A machine dies 2 to 15 s after the drop (counted from the death)", is_ours_with_dns)
def late_death(run):
    run.mesh.drop(*(victims := run.take()))
    sleep(2, 15)
    run.require_kept()
    run.mesh.isolate(victims)
    died = now()
    run.mesh.kill(*victims)
    measure_closing(run, died)
    run.start_machine(*victims)


@fault("A replacement starts 2 s after a death", lambda it: is_ours_with_dns(it) and it.runner == "package")
def replacement(run):
    victim, spare = run.take(2)
    run.mesh.kill(spare)
    run.mesh.call(run.healthy[0], "global:re_register_name(singleton, whereis(sink))")
    run.mesh.isolate([victim])
    run.mesh.kill(victim)
    run.mesh.dns.omit(victim)
    time.sleep(2)
    run.mesh.start(spare)
    if run.mesh.call(spare, "is_pid(global:whereis_name(singleton))") != "true":
        run.problems.append("the replacement does not see the global name")
    run.mesh.send_traffic([spare])
    run.start_machine(victim)


@fault("A node is stopped with a full backlog, and DNS drops it", is_ours_with_dns)
def stopped_process(run):
    [victim] = run.take()
    port = FIXED_PORT
    if not run.mesh.variant.has_fixed_port:
        port = int(run.mesh.call(victim, 'element(2, erl_epmd:port_please("shop", {127, 0, 0, 1}))'))
    has_child = run.mesh.variant.runner == "package"
    pause(processes := run.mesh.process_ids(victim, with_daemon=has_child and random.random() < 0.5))
    with ExitStack() as fillers, run.mesh.network.inside(victim):
        for _ in range(BACKLOG_FILLERS):
            filler = fillers.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex((address(victim), port))
    run.mesh.drop(victim)
    time.sleep(REMOVAL_SECONDS)
    run.require_kept()
    resume(processes)


@fault("DNS omits a running node", is_ours_with_dns)
def omitted_node(run):
    run.mesh.drop(*run.take())
    time.sleep(REMOVAL_SECONDS)
    run.require_kept()


@fault("DNS omits a node whose port 7950 is blocked", lambda it: is_ours_with_dns(it) and it.has_detector)
def blocked_port(run):
    victims = run.take()
    run.mesh.cut(victims, run.healthy, f"th dport {DETECTOR_PORT}")
    run.mesh.cut(run.healthy, victims, f"th dport {DETECTOR_PORT}")
    run.mesh.drop(*victims)
    time.sleep(REMOVAL_SECONDS)
    run.require_kept()


@fault("DNS omits a node that accepts no new connections", is_ours_with_dns)
def firewalled_node(run):
    victims = run.take()
    run.mesh.cut(run.healthy, victims, "tcp flags & (syn | ack) == syn")
    run.mesh.drop(*victims)
    time.sleep(5)
    run.require_kept()


@fault("Outage of 5 to 30 s that ends after the drop", closes)
def outage(run):
    run.mesh.isolate(victims := run.take())
    end = now() + random.uniform(5, 30)
    run.mesh.drop(*victims)
    time.sleep(max(random.uniform(0, 3), end - now()))


@fault("Outage of 5 s that ends 1 to 2 s after the drop", lambda it: closes(it) and it.source == "dns")
def close_call(run):
    """That's when we decide, so the node returns while the others are closing its connections."""
    run.mesh.isolate(victims := run.take())
    time.sleep(3)
    run.mesh.drop(*victims)
    sleep(1, 2)


@fault("Two nodes return together from an outage of 6 to 16 s", one_of("dns-control", "dns", "dns-vote"))
def pair_outage(run):
    """The two still reach each other, so neither is ever cut off from everyone."""
    victims = run.take(2)
    others = [node for node in run.mesh.network.nodes if node not in victims]
    with run.mesh.network.partitioned(victims, others):
        run.mesh.dns.omit(*victims)
        sleep(6, 16)


@fault("Outage of 5 s while DNS is empty or fails", is_ours_with_dns)
def broken_source(run):
    if random.random() < 0.5:
        run.mesh.dns.omit(*run.mesh.nodes)
    else:
        run.mesh.cut([len(run.mesh.nodes)], run.mesh.nodes)
    time.sleep(2)
    run.mesh.isolate(run.take())
    time.sleep(5)
    run.require_kept()


@fault("Outage of 13 s with the closing turned off", keeps)
def turned_off(run):
    run.mesh.isolate(victims := run.take())
    run.mesh.drop(*victims)
    time.sleep(REMOVAL_SECONDS)
    run.require_kept()


@fault("Outage of 3 to 5 s while another node exits", one_of("query-control", "query", "no-pruning", "never"))
def exit_in_outage(run):
    """The node that is cut off counts as healthy, because it has to keep its other connections."""
    [exiting] = run.take()
    with run.mesh.network.isolated(random.choice(run.healthy)):
        time.sleep(1.5)
        run.mesh.kill(exiting)
        sleep(1.5, 3.5)
    run.await_closing()
    run.start_machine(exiting)


@fault("Outage of 4 s, and another node exits around then", one_of("heartbeats-control", "heartbeats", "dns-long-vote"))
def exit_around_outage(run):
    """Neither the module nor the vote gives up on a node this soon. The exit comes halfway, or 1 s after the end."""
    [exiting] = run.take()
    exits_halfway = random.random() < 0.5
    with run.mesh.network.isolated(random.choice(run.healthy)):
        time.sleep(2)
        if exits_halfway:
            run.mesh.kill(exiting)
        time.sleep(2)
    if not exits_halfway:
        time.sleep(1)
        run.mesh.kill(exiting)
    run.await_closing()
    run.start_machine(exiting)


@fault("Nodes are busy for 4 s while another node exits", is_busy)
def exit_while_busy(run):
    """With TLS, ordinary processes carry the connection, so a busy node is as silent as a dead one."""
    [exiting] = run.take()
    run.mesh.call_all(run.healthy, "netsplit_node:keep_busy(3000, 4000)", seconds=0)
    time.sleep(2)
    run.mesh.kill(exiting)
    time.sleep(2)
    run.await_closing()
    run.start_machine(exiting)


def main():
    options = parse_arguments()
    become_root()
    options.logs.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        build(Path(directory), options.program, options.package)
        records = run_together(options, [name for name in options.setups if name not in BUSY_SETUPS], Path(directory))
        records += run_together(options, [name for name in options.setups if name in BUSY_SETUPS], Path(directory))

    groups = defaultdict(list)
    for record in records:
        groups[record["fault"], record["setup"]].append(record)
    print_table(groups)
    problems = [f"{it['fault']} ({it['setup']}): {problem}" for it in records for problem in it["problems"]]
    problems += compare_with_control(groups)
    print(*problems, f"test result: {'FAILED' if problems else 'ok'}. {len(records)} runs", sep="\n")
    return 1 if problems else 0


def parse_arguments():
    parser = fault_parser("failover", __doc__, FAULTS)
    parser.add_argument(
        "--faults", nargs="+", choices=FAULTS, default=list(FAULTS), metavar="FAULT", help="default: all"
    )
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS), help="default: all")
    parser.add_argument("--runs", type=int, default=1, help="runs of each fault in each setup (default: 1)")
    parser.add_argument(
        "--package", type=Path, default=ROOT / "elixir", help="the package's source, to measure another version"
    )
    return parser.parse_args()


def run_together(options, names, directory):
    jobs = [(options, name, index, directory) for index, name in enumerate(names)]
    return sum(in_parallel(run_series, jobs), [])


def run_series(options, name, index, directory):
    records = []
    with FailoverMesh(SETUPS[name], directory, options.logs / f"{index}-{name}.log") as mesh:
        for fault_name in [it for it in options.faults if FAULTS[it].applies(mesh.variant)] * options.runs:
            if not mesh.processes:
                form(mesh)
            records.append(record := run_fault(mesh, fault_name) | dict(setup=name))
            outcome = f"FAILED: {'; '.join(record['problems'])}; see {mesh.log.name}" if record["problems"] else "ok"
            print(f"test {fault_name} ({name}) ... {outcome}\n", end="", flush=True)
            if record["problems"] or record["has_hung"]:
                list(map(mesh.kill, mesh.nodes))
    return records


def run_fault(mesh, name):
    # After the last fault, every source has to list every node again. Heartbeats take longest.
    sleep(5, 6) if mesh.variant.source == "heartbeats" else sleep(1.5, 2.5)
    mesh.losses.clear()
    mesh.note(f"fault {name}")
    FAULTS[name](run := Run(mesh))
    mesh.repair()
    mesh.dns.omit()
    has_healed = bool(mesh.wait_until_complete(HEALING_SECONDS_MAX))
    lost = {frozenset([loss.observer, loss.subject]) for loss in mesh.losses}
    hurt = sum(pair <= {*run.healthy} for pair in lost)
    # After a netsplit, `global` can hang or hurt the healthy nodes under any rule, so there the control sets the limit.
    is_netsplit = name in ("outage", "close_call", "pair_outage") and not mesh.variant.has_vote
    if not has_healed and not mesh.variant.is_control and not (is_netsplit and is_connected(mesh)):
        run.problems.append("the cluster does not heal")
    if hurt and not is_netsplit and not mesh.variant.is_control:
        run.problems.append("healthy nodes lost a connection")
    mesh.note(f"victims {run.victims}, problems {run.problems}, hurt {hurt}")
    has_closed = mesh.has_lost(run.healthy, run.victims)
    harm = dict(hurt=hurt, is_hurt=hurt > 0, has_hung=not has_healed)
    return dict(fault=name, problems=run.problems, has_closed=has_closed, closing=run.closing_seconds, **harm)


def is_connected(mesh):
    return set(mesh.call_all(mesh.nodes, f"netsplit_node:is_complete({len(mesh.nodes)})", 5)) == {"true"}


def compare_with_control(groups):
    """Returns a line for each setup that is slower than its goal, or costs healthy nodes more connections than its control."""
    problems = []
    for (name, setup), records in groups.items():
        if (name, setup) == ("pair_outage", "dns"):
            problems += check_pair_harm(records)
            continue
        control = groups.get((name, f"{SETUPS[setup].source}-control"))
        if not control or records is control:
            continue
        is_series = len(records) >= COMPARED_RUNS_MIN
        if name == "death":
            delay = median(it["closing"] for it in records) - median(it["closing"] for it in control)
            delay_max = DETECTOR_DELAY_SECONDS_MAX if is_series and SETUPS[setup].has_detector else DELAY_SECONDS_MAX
            if delay > delay_max:
                problems.append(f"{name} ({setup}): `nodedown` comes {delay:.1f} s after the control's")
        # The damage is a matter of chance, so only a difference of two standard errors counts.
        ours, theirs = ([it["hurt"] for it in group] for group in (records, control))
        # Only the package limits it, and only with DNS. The guides state the price for sidecars and other sources.
        limits_damage = SETUPS[setup].runner == "package" and SETUPS[setup].source == "dns"
        is_comparable = is_series and limits_damage
        if is_comparable and mean(ours) - mean(theirs) > 2 * sqrt((variance(ours) + variance(theirs)) / len(ours)):
            problems.append(
                f"{name} ({setup}): healthy nodes lose {sum(ours)} connections, and the control's {sum(theirs)}"
            )
    return problems


def check_pair_harm(records):
    """Only the vote makes a returning pair harmless, so without it the goal is a fixed share, plus two standard errors."""
    runs = len(records)
    runs_max = runs * PAIR_HARM_MAX + 2 * sqrt(runs * PAIR_HARM_MAX * (1 - PAIR_HARM_MAX))
    harmful_runs = sum(it["is_hurt"] for it in records)
    if runs >= COMPARED_RUNS_MIN and harmful_runs > runs_max:
        return [f"pair_outage (dns): healthy nodes lose each other in {harmful_runs} of {runs} runs"]
    return []


def print_table(groups):
    print(
        "\n| Fault | Setup | Runs | Runs that closed | Runs that hurt healthy nodes | Connections that those lost | Runs after which `global` hung | Until `nodedown`: median, worst |"
    )
    print("|---|---|---|---|---|---|---|---|")
    for (name, setup), records in sorted(groups.items(), key=lambda item: list(FAULTS).index(item[0][0])):
        counts = " | ".join(
            str(sum(it[field] for it in records)) for field in ("has_closed", "is_hurt", "hurt", "has_hung")
        )
        times = [it["closing"] for it in records if it["closing"] is not None]
        closing = f"{median(times):.2f} s, {max(times):.2f} s" if times else "–"
        print(f"| {FAULTS[name].label} | {SETUPS[setup].label} | {len(records)} | {counts} | {closing} |")
    print()


if __name__ == "__main__":
    sys.exit(main())
