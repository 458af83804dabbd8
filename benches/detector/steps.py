"""The measurements. Each step takes a complete cluster, and yields one dictionary for each result.

`seconds` is None if the expected events did not arrive within `limit` seconds. `false_downs` counts the reports about
nodes that are alive, one for each observer.
"""

import math
import os
import random
import signal
import sys

from tests.lab.clock import now
from tests.lab.detector.cluster import CommandError, NodeError, finish_command
from tests.lab.detector.setups import SEEDS
from tests.lab.detector.steps import AFTERMATH_SECONDS, DEATH_SECONDS_MAX, joins_after, start_all, time_until, victims
from tests.lab.processes import cpu_seconds, memory_of, spawn

# A listed node is up before it has answered. So a complete cluster needs more time until its detectors work.
SETTLE_SECONDS = 5
# Erlang reports a death after at most 75 s.
NODEDOWN_SECONDS_MAX = 90
CHANGE_SECONDS_MAX = 5
RECOVERY_SECONDS_MAX = 60
# A Serf node that misses a join learns of it at the next full sync, which comes every 90 s among 100 nodes.
FORMING_SECONDS_MAX = 200
CHANGES = 5
SHORT_FAULTS = 3
SPINNERS_PER_CORE = 4
REPLACEMENTS = 200
JOINS = 9
RESTARTS = 10
RESTART_INTERVAL_SECONDS = 2
# Time after the last report of a lost zone in which the packets still count.
ZONE_SECONDS = 15


def form(cluster):
    start_all(cluster)
    if not cluster.wait_until_complete(FORMING_SECONDS_MAX):
        raise NodeError(f"the nodes form no cluster: {cluster.missing()} members are missing; see {cluster.log.name}")
    cluster.wait(SETTLE_SECONDS)


def rest(cluster, options):
    # Serf retransmits the joins for some seconds, and the heartbeats of gossip stay frequent.
    cluster.wait(options.rest_seconds / 2)
    began, before = now(), (*cluster.network.packets(), cluster.cpu_seconds())
    cluster.wait(options.rest_seconds)
    after = (*cluster.network.packets(), cluster.cpu_seconds())
    node_seconds = len(cluster.nodes) * (now() - began)
    sent, received, cpu = ((end - start) / node_seconds for start, end in zip(before, after))
    totals = memory_of(processes[-1] for processes in cluster.processes.values())
    memory = {kind: total / len(cluster.nodes) for kind, total in totals.items()}
    false_downs = len(cluster.downs)
    yield dict(sent=sent, received=received, cpu_ms=cpu * 1000, false_downs=false_downs, **memory)


def kill(cluster, _options):
    return deaths(cluster, cluster.killed)


def hole(cluster, _options):
    return deaths(cluster, cluster.network.isolated)


def deaf(cluster, _options):
    return deaths(cluster, cluster.network.deaf)


def stop(cluster, _options):
    return deaths(cluster, cluster.frozen)


def deaths(cluster, fault):
    return repeat(cluster, cluster.setup.deaths, lambda victim: death(cluster, fault, victim))


def death(cluster, fault, victim):
    began = now()
    with fault(victim):
        seconds = time_until(cluster, began, DEATH_SECONDS_MAX, lambda: not cluster.observers(victim))
        unaware = len(cluster.observers(victim))
        if victim in cluster.processes:
            cluster.remove(victim)
        # Messages about the death must not meet the new process.
        cluster.wait(1)
    first = min((down.time - began for down in cluster.downs if down.subject == victim), default=None)
    false_downs = sum(victim not in (down.observer, down.subject) for down in cluster.downs)
    cluster.start(victim)
    return dict(seconds=seconds, limit=DEATH_SECONDS_MAX, first=first, unaware=unaware, false_downs=false_downs)


def tags(cluster, _options):
    def change(node):
        value = os.urandom(8).hex()
        updated = cluster.first_events["updated", node]
        began = now()
        command = cluster.start_command(node, cluster.setup.set_attribute(node, f"version={value}"))
        seconds = time_until(cluster, began, CHANGE_SECONDS_MAX, lambda: len(updated) == len(cluster.nodes) - 1)
        finish_command(command)
        # The log lines do not contain the value.
        if seconds is not None and value not in cluster.run_command(0, cluster.setup.list_members(0)):
            raise CommandError("a node logged an update, but does not show the new attribute")
        return dict(seconds=seconds, limit=CHANGE_SECONDS_MAX, unaware=len(cluster.nodes) - 1 - len(updated))

    return repeat(cluster, CHANGES, change)


def drain(cluster, _options):
    def change(node):
        began = now()
        command = cluster.start_command(node, cluster.setup.client(node, "drain"))
        seconds = time_until(cluster, began, CHANGE_SECONDS_MAX, lambda: not cluster.observers(node))
        finish_command(command)
        unaware = len(cluster.observers(node))
        cluster.run_command(node, cluster.setup.client(node, "drain", "--cancel"))
        return dict(seconds=seconds, limit=CHANGE_SECONDS_MAX, unaware=unaware)

    return repeat(cluster, CHANGES if cluster.setup.can_drain else 0, change)


def repeat(cluster, runs, measure):
    """Measures with another node each time. Ends early if most runs exceed their limit, which decides the median."""
    unfinished = 0
    for node in victims(cluster, runs):
        # The random part avoids a fixed phase between the fault and the timers of the nodes.
        cluster.wait(random.uniform(1, 2))
        cluster.begin_measurement()
        result = measure(node)
        yield result
        cluster.wait_until_complete(DEATH_SECONDS_MAX)
        unfinished += result["seconds"] is None
        if unfinished > runs / 2:
            return


def link(cluster, options):
    one, other = victims(cluster, 2)
    yield long_fault(cluster, cluster.network.partitioned([one], [other]), options.link_seconds)


def loss(cluster, options):
    yield long_fault(cluster, cluster.network.losing(30), options.loss_seconds)


def long_fault(cluster, fault, seconds):
    with fault:
        cluster.wait(seconds)
    cluster.wait(AFTERMATH_SECONDS)
    return dict(duration=seconds, false_downs=len(cluster.downs))


def busy(cluster, options):
    # All set-ups run this step at the same time, so each one starts its share.
    count = math.ceil(SPINNERS_PER_CORE * len(os.sched_getaffinity(0)) / len(options.setups))
    spinners = [spawn([sys.executable, "-c", "while True: pass"]) for _ in range(count)]
    try:
        cluster.wait(options.busy_seconds)
    finally:
        for spinner in spinners:
            spinner.kill()
            spinner.wait()
    cluster.wait(AFTERMATH_SECONDS)
    yield dict(duration=options.busy_seconds, false_downs=len(cluster.downs))


def pause(cluster, _options):
    yield short_faults(cluster, cluster.frozen, 3)


def blip(cluster, _options):
    yield short_faults(cluster, cluster.network.isolated, 0.5)


def outage(cluster, _options):
    yield short_faults(cluster, cluster.network.isolated, 3)


def short_faults(cluster, fault, seconds):
    for victim in victims(cluster, SHORT_FAULTS):
        with fault(victim):
            cluster.wait(seconds)
        cluster.wait(AFTERMATH_SECONDS + random.random())
    return dict(duration=seconds, false_downs=len(cluster.downs))


def split(cluster, options):
    half = set(random.sample(cluster.nodes, len(cluster.nodes) // 2))
    other_half = set(cluster.nodes) - half
    with cluster.network.partitioned(half, other_half):
        cluster.wait(options.split_seconds)
        # A cluster that has not noticed the partition would heal in no time.
        unaware = sum(bool(cluster.up[node] & (other_half if node in half else half)) for node in cluster.nodes)
        ups = [(node, other) for other in cluster.nodes for node in cluster.first_events["up", other]]
        false_ups = sum((node in half) != (other in half) for node, other in ups)
        began = now()
    seconds = time_until(cluster, began, RECOVERY_SECONDS_MAX, lambda: cluster.missing() == 0)
    cluster.wait(AFTERMATH_SECONDS)
    # After the repair, a report about the other side is false too.
    false_downs = sum(down.time > began or (down.observer in half) == (down.subject in half) for down in cluster.downs)
    yield dict(
        duration=options.split_seconds,
        seconds=seconds,
        limit=RECOVERY_SECONDS_MAX,
        unaware=unaware,
        false_downs=false_downs,
        false_ups=false_ups,
    )


def roll(cluster, _options):
    """Restarts nodes in turn. Serf needs seconds to leave, so its restarts take longer."""
    # The first heartbeats of all nodes, and the retransmissions of Serf, are no cost of the restarts.
    cluster.wait(4 * SETTLE_SECONDS)
    chosen = victims(cluster, min(RESTARTS, len(cluster.nodes) - SEEDS))
    began, costs = now(), count_costs(cluster)
    for count, node in enumerate(chosen, 1):
        cluster.stop([node], signal.SIGINT)
        cluster.start(node)
        cluster.wait(max(1, began + count * RESTART_INTERVAL_SECONDS - now()))
    seconds = time_until(cluster, began, RECOVERY_SECONDS_MAX, lambda: cluster.missing() == 0)
    false_downs = sum(down.subject not in chosen for down in cluster.downs)
    yield dict(restarts=len(chosen), seconds=seconds, limit=RECOVERY_SECONDS_MAX, false_downs=false_downs, **costs())


def zone(cluster, _options):
    lost = set(victims(cluster, len(cluster.nodes) // 3))
    others = set(cluster.nodes) - lost
    began, costs = now(), count_costs(cluster)
    with cluster.network.partitioned(lost, others):
        seconds = time_until(
            cluster, began, RECOVERY_SECONDS_MAX, lambda: all(cluster.up[node].isdisjoint(lost) for node in others)
        )
        cluster.wait(ZONE_SECONDS)
        false_downs = sum((down.observer in lost) == (down.subject in lost) for down in cluster.downs)
        yield dict(seconds=seconds, limit=RECOVERY_SECONDS_MAX, false_downs=false_downs, **costs())


def cold(cluster, _options):
    cluster.remove_all()
    cluster.wait(1)
    began, costs = now(), count_costs(cluster)
    for node in cluster.nodes:
        cluster.start(node)
    seconds = time_until(cluster, began, RECOVERY_SECONDS_MAX, lambda: cluster.missing() == 0)
    spent = costs()
    spent["busiest_cpu_ms"] = round(1000 * max(cpu_seconds(processes[-1]) for processes in cluster.processes.values()))
    cluster.wait(SETTLE_SECONDS)
    yield dict(seconds=seconds, limit=RECOVERY_SECONDS_MAX, false_downs=len(cluster.downs), **spent)


def count_costs(cluster):
    """Returns a function for the sent packets and the CPU time of each node from now on, including those at rest."""
    sent, cpu, size = cluster.network.packets()[0], cluster.cpu_seconds(), len(cluster.nodes)
    return lambda: dict(
        sent=round((cluster.network.packets()[0] - sent) / size),
        cpu_ms=round((cluster.cpu_seconds() - cpu) * 1000 / size),
    )


def join(cluster, _options):
    return joins_after(cluster, REPLACEMENTS, JOINS)


def beam(cluster, _options):
    victim = random.choice(cluster.nodes)
    events = [cluster.first_events[kind, victim] for kind in ("down", "nodedown")]
    survivors = len(cluster.nodes) - 1
    began = now()
    with cluster.network.isolated(victim):
        cluster.wait(NODEDOWN_SECONDS_MAX, lambda: all(len(times) == survivors for times in events))
    seconds, nodedown = (max(times.values()) - began if len(times) == survivors else None for times in events)
    yield dict(seconds=seconds, nodedown_seconds=nodedown, limit=NODEDOWN_SECONDS_MAX)


# In the order of a run. The steps after which Serf recovers slowly are last.
ORDER = (rest, tags, drain, kill, hole, deaf, stop, link, pause, blip, outage, busy, loss, split)
# These steps can use all cores, so the set-ups take turns.
CHANGES_OF_CLUSTERS = (roll, zone, cold)
STEPS = {step.__name__: step for step in (*ORDER, *CHANGES_OF_CLUSTERS)}
GROUPS = {
    "timing": ["rest", "tags", "drain", "kill", "hole", "deaf", "stop", "split"],
    "accuracy": ["link", "pause", "blip", "outage", "busy", "loss"],
    "changes": ["roll", "zone", "cold"],
}
NODES_MIN = SEEDS + CHANGES
