"""The comparison with a tuned memberlist: its steps, and its tables.

Any failure detector gets faster with a shorter timeout, and then reports shorter outages. The *curve* shows that
trade-off for several settings of each program. The *comparison* shows what still differs at a similar speed.
"""

import random
from collections import namedtuple

from benches.detector import steps
from benches.detector.results import format_figure
from benches.detector.setups import CURVE_SETUPS
from tests.lab.clock import now
from tests.lab.detector.cluster import NodeError
from tests.lab.detector.setups import SEEDS
from tests.lab.detector.steps import AFTERMATH_SECONDS, DEATH_SECONDS_MAX, victims
from tests.lab.tables import table

CURVE_NODES = 13
COMPARISON_NODES = 50
# The setups of the comparison, with the titles of their columns.
COMPARED = {
    "cluster-host:default": "`cluster-host`",
    "memberlist:default": "memberlist, default",
    "memberlist:tuned-large": "memberlist, tuned",
}

# Each trial hits another node, because both programs treat a node differently just after it has failed.
TRIALS = CURVE_NODES - SEEDS
# Each length of an outage that is tried has this share of the one before.
OUTAGE_FACTOR = 0.8
OUTAGE_SECONDS_MIN = 0.1
PAUSE_SECONDS = 3
# Long enough for both fast detectors to give up on a node.
OUTAGE_SECONDS = 1.5
LOSS_PERCENT = 30
LOSS_SECONDS = 60
QUIET_SECONDS = 10
# Among 50 nodes, memberlist suspects a node for 7 s by default. A later report would pass for one about a bystander.
LATE_REPORT_SECONDS = 8

# One setting on the curve. The times are in seconds, and `packets` are those that a node sends per second at rest.
Point = namedtuple("Point", "program setting death slowest_death outage packets")


def quiet(cluster, _options):
    cluster.wait(QUIET_SECONDS)
    yield rates(cluster, QUIET_SECONDS)


def power_losses(cluster, _options):
    def measure(victim):
        record = steps.death(cluster, cluster.network.isolated, victim)
        # On the curve, the limit of the wait would pass for a measured time.
        if record["seconds"] is None:
            raise NodeError(f"a power loss went unreported for {record['limit']} s; see {cluster.log.name}")
        return record

    return steps.repeat(cluster, TRIALS, measure)


def longest_outage(cluster, _options):
    """Begins with an outage that is reported, and shortens it until no trial is reported any more.

    memberlist probes nodes at random, so it also survives many longer outages, and its figure varies more between runs.
    """
    with cluster.network.isolated(SEEDS):
        began = now()
        cluster.wait(DEATH_SECONDS_MAX, lambda: not cluster.observers(SEEDS))
        seconds = now() - began

    while seconds >= OUTAGE_SECONDS_MIN:
        if not any(downs for _, downs in trials(cluster, cluster.network.isolated, seconds)):
            yield dict(seconds=seconds)
            return
        seconds *= OUTAGE_FACTOR
    yield dict(seconds=0.0)


def pauses(cluster, _options):
    yield count_reports(trials(cluster, cluster.frozen, PAUSE_SECONDS, LATE_REPORT_SECONDS))


def outages(cluster, _options):
    yield count_reports(trials(cluster, cluster.network.isolated, OUTAGE_SECONDS, LATE_REPORT_SECONDS))


def packet_loss(cluster, _options):
    with cluster.network.losing(LOSS_PERCENT):
        costs = rates(cluster, LOSS_SECONDS)
    cluster.wait(AFTERMATH_SECONDS)
    yield dict(reported_nodes=len({down.subject for down in cluster.downs}), **costs)


CURVE_STEPS = [quiet, power_losses, longest_outage]
COMPARISON_STEPS = [steps.rest, power_losses, pauses, outages, packet_loss]


def trials(cluster, fault, seconds, aftermath_seconds=AFTERMATH_SECONDS):
    """Yields each trial's victim, and the reports that the fault caused."""
    for victim in victims(cluster, TRIALS):
        recover(cluster)
        with fault(victim):
            cluster.wait(seconds)
        cluster.wait(aftermath_seconds + random.random())
        yield victim, list(cluster.downs)


def recover(cluster):
    """Waits until earlier faults cause no more reports, so that the next trial isn't blamed for them."""
    deadline = now() + steps.RECOVERY_SECONDS_MAX
    while cluster.downs or cluster.missing():
        if now() > deadline:
            raise NodeError(f"the cluster does not recover; see {cluster.log.name}")
        cluster.downs.clear()
        cluster.wait(AFTERMATH_SECONDS)


def count_reports(outcomes):
    """A report is about a *bystander* if neither the node that makes it nor the node that it names had the fault.

    A node that's cut off suspects the others, and memberlist spreads those suspicions when the node returns.
    """
    reported = 0
    bystanders = 0
    for victim, downs in outcomes:
        reported += any(down.subject == victim for down in downs)
        bystanders += any(victim not in (down.observer, down.subject) for down in downs)
    return dict(reported=reported, bystanders=bystanders)


def rates(cluster, seconds):
    """Returns the packets that a node sends per second, and its CPU time per second."""
    costs = steps.count_costs(cluster)
    cluster.wait(seconds)
    return {name: total / seconds for name, total in costs().items()}


# The label, step, field and unit of each row of the comparison.
ROWS = [
    ("Power loss, until all survivors report it", "power_losses", "seconds", " s"),
    (f"Process pauses of {PAUSE_SECONDS} s that were reported", "pauses", "reported", f" of {TRIALS}"),
    (f"Network outages of {OUTAGE_SECONDS} s that were reported", "outages", "reported", f" of {TRIALS}"),
    ("Outages that got a bystander reported", "outages", "bystanders", f" of {TRIALS}"),
    (f"Nodes reported in {LOSS_SECONDS} s of {LOSS_PERCENT} % packet loss", "packet_loss", "reported_nodes", ""),
    ("Packets sent per node per second, at rest", "rest", "sent", ""),
    ("The same with that packet loss", "packet_loss", "sent", ""),
    ("CPU time per node per second, at rest", "rest", "cpu_ms", " ms"),
    ("The same with that packet loss", "packet_loss", "cpu_ms", " ms"),
    ("Unreclaimable memory per node", "rest", "unreclaimable_mib", " MiB"),
]


def points(results):
    """Returns a `Point` for each setting that was measured."""
    measured = []
    for setup in CURVE_SETUPS:
        outage = results.figure(setup, CURVE_NODES, "longest_outage", "seconds")
        if not outage:
            continue
        deaths = results.records(setup, CURVE_NODES, "power_losses")
        point = Point(
            *setup.split(":"),
            death=results.figure(setup, CURVE_NODES, "power_losses", "seconds").value,
            slowest_death=max(record["seconds"] for record in deaths),
            outage=outage.value,
            packets=results.figure(setup, CURVE_NODES, "quiet", "sent").value,
        )
        measured.append(point)
    return measured


def render(results):
    """Returns the tables for which there are results."""
    tables = []
    if curve := points(results):
        tables.append(curve_table(curve))
    if any(results.records(setup, COMPARISON_NODES, "rest") for setup in COMPARED):
        tables.append(comparison_table(results))
    return tables


def curve_table(curve):
    header = [
        f"{CURVE_NODES} nodes",
        "Until all report a power loss: median, worst",
        "Longest outage survived",
        "Packets sent per node per second",
    ]
    lines = [
        [
            f"{point.program}, {point.setting}",
            f"{point.death:.1f} s, {point.slowest_death:.1f} s",
            f"{point.outage:.1f} s",
            f"{point.packets:.1f}",
        ]
        for point in curve
    ]
    return table(header, lines)


def comparison_table(results):
    lines = []
    for label, step, field, unit in ROWS:
        figures = [results.figure(setup, COMPARISON_NODES, step, field) for setup in COMPARED]
        lines.append([label, *(format_figure(figure, unit) for figure in figures)])
    return table([f"{COMPARISON_NODES} nodes", *COMPARED.values()], lines)
