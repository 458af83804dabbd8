"""The steps that the cases share with the benchmark: starting nodes, replacing them, and timing the cluster."""

import random
import signal

from tests.lab.clock import now
from tests.lab.detector.setups import SEEDS
from tests.lab.network import NODES_MAX, address

START_INTERVAL_SECONDS = 0.1
# Serf reports a death after at most 14 s.
DEATH_SECONDS_MAX = 25
# Reports that a fault causes can arrive after its end.
AFTERMATH_SECONDS = 3
# Serf needs seconds to leave, so several nodes are replaced at the same time.
SIMULTANEOUS_REPLACEMENTS_MAX = 20
JOIN_SECONDS_MAX = 40
# Linux sends three ARP requests, one in each second.
ARP_FAILURE_SECONDS = 3


def start_all(cluster):
    for node in cluster.nodes:
        cluster.start(node)
        cluster.wait(START_INTERVAL_SECONDS)


def joins_after(cluster, replacements, joins):
    """Measures single joins after many replacements. Ends with the first join that does not finish."""
    addresses = map(address, range(NODES_MAX, 2 * NODES_MAX))
    replaced = deploy(cluster, replacements, addresses)
    for index in range(joins):
        seconds = replace(cluster, victims(cluster, 1), addresses) if replaced == replacements else None
        yield dict(seconds=seconds, limit=JOIN_SECONDS_MAX, replacements=replacements, replaced=replaced + index)
        if seconds is None:
            return


def deploy(cluster, count, addresses):
    """Replaces nodes in turn, except the seeds. Returns the number of replacements before one did not finish."""
    candidates = cluster.nodes[SEEDS:]
    turns = [candidates[index % len(candidates)] for index in range(count)]
    batch = min(SIMULTANEOUS_REPLACEMENTS_MAX, len(candidates), len(cluster.nodes) // 2)
    for replaced in range(0, count, batch):
        if replace(cluster, turns[replaced : replaced + batch], addresses) is None:
            return replaced
    # A real deployment takes so long that the ARP entries of departed addresses expire.
    cluster.network.flush_arp_entries()
    cluster.wait(ARP_FAILURE_SECONDS)
    return count


def replace(cluster, nodes, addresses):
    """Stops nodes cleanly, and starts them at new addresses. Returns the seconds until the cluster is complete."""
    earlier_downs = len(cluster.downs)
    cluster.stop(nodes, signal.SIGINT)
    cluster.downs[earlier_downs:] = [
        down for down in cluster.downs[earlier_downs:] if down.subject not in nodes and down.observer not in nodes
    ]
    for node in nodes:
        cluster.move(node, next(addresses))
    # All set-ups have the same pace, so each one has the same time to remove departed nodes.
    cluster.wait_for_other_setups()
    began = now()
    for node in nodes:
        cluster.start(node)
    return time_until(cluster, began, JOIN_SECONDS_MAX, lambda: cluster.missing() == 0)


def victims(cluster, count):
    return random.sample(cluster.nodes[SEEDS:], count)


def time_until(cluster, began, limit, is_done):
    return now() - began if cluster.wait(limit, is_done) else None
