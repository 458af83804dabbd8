"""Measures how soon and how accurately a dead node is reported, next to Serf and memberlist.

Each node is a process in its own network namespace. The set-ups of one size run at the same time, and begin each step
together. Results are appended to a file, and the report shows the latest result of each step. The exit code is 1 if a
step fails.

steps:
  timing    rest              packets, CPU time and memory without faults
            tags, drain       time until a new attribute, or draining, reaches all nodes
            kill, hole, stop  time until all survivors report kill -9, a power loss, or a frozen process
            deaf              the same for a node that sends, but receives nothing
            split             time until two halves are one cluster again
  accuracy  link, loss, busy  false reports with one broken link, 30 % packet loss, or busy cores
            pause             false reports if a process is frozen for 3 s
            blip, outage      reports if a node has no network for 0.5 s, or for 3 s
  changes   roll              packets and CPU time of ten restarts; in this group, the set-ups take turns
            zone              time and packets if a third of the machines is cut off
            cold              packets and CPU time until nodes that start together are one cluster
  join                        time of a join with seeds after 200 replacements, in new clusters
  cases                       faults of real networks, each in a small cluster of its own
  beam                        power loss among five Elixir nodes, with and without `disconnect_after`
  curve                       time to report a death, and longest outage survived, for four settings of each program
  tuned                       50 nodes, next to memberlist with its defaults and tuned to our speed

In `join` and in the cases that need seeds, a seed replaces gossip.
"""

import argparse
import multiprocessing
import sys

from benches.detector import plot, report, results, steps, tuning
from benches.detector.setups import BEAM_SETUPS, CURVE_SETUPS, GENERAL_SETUPS, SETUPS
from tests.lab.detector.cases import CASES
from tests.lab.detector.cluster import CommandError, DetectorCluster, NodeError
from tests.lab.detector.options import BUILD_FIX, TARGET, Parser, prepare
from tests.lab.detector.suite import run_all
from tests.lab.network import NODES_MAX
from tests.lab.processes import end_with_parent

# Progress of a set-up that has ended, so that the others do not wait for it.
ENDED = 1000
# A fixed list cannot follow new addresses.
JOIN_SETUPS = ("gossip", "seed", "serf")
# ARP entries of all cases together. Most of them are for absent hosts.
CASES_NEIGHBOURS = 8192


def main():
    options = parse_arguments()
    if options.check:
        prepare_steps(options, set(options.steps))
        return 0
    succeeded = options.report or measure(options)
    if not options.results.exists():
        sys.exit(f"error: {options.results} has no results")
    latest = results.Results(options.results)
    if points := tuning.points(latest):
        options.plot.write_text(plot.render(points))
    print(report.render(latest))
    return 0 if succeeded else 1


def parse_arguments():
    parser = Parser(__package__, __doc__, GENERAL_SETUPS, ["gossip", "list", "serf"])
    all_steps = [*steps.GROUPS, "join", "cases", "beam", "curve", "tuned"]
    parser.add_argument(
        "--steps",
        help="steps or groups (default: all; with --cases, only the cases)",
        nargs="+",
        choices=[*all_steps, *steps.STEPS],
        metavar="STEP",
    )
    parser.option("--nodes", [50], "sizes of the clusters", nargs="+", type=int)
    parser.path("--bundle", TARGET / "release/cluster-host", "the program of the package for Elixir")
    parser.option("--serf", "serf", "the program of Serf")
    parser.path("--memberlist", TARGET / "bench/memberlist", "the program in benches/memberlist")
    parser.path("--plot", TARGET / "bench/failure-detection.svg", "file of the plot")
    for step, seconds in dict(rest=30, link=20, busy=20, loss=60, split=40).items():
        parser.option(f"--{step}-seconds", seconds, f"duration of the step {step}", type=float, metavar="SECONDS")
    parser.add_argument("--report", action="store_true", help="measure nothing; write the report and the plot again")
    parser.add_argument("--check", action="store_true", help="measure nothing; check the tools and the ARP table")
    options = parser.parse_args()
    if not all(steps.NODES_MIN <= size <= NODES_MAX for size in options.nodes):
        parser.error(f"--nodes must be from {steps.NODES_MIN} to {NODES_MAX}")
    options.steps = options.steps or (["cases"] if options.cases else all_steps)
    return options


def measure(options):
    """Returns whether all steps ran."""
    names = {name for choice in options.steps for name in steps.GROUPS.get(choice, [choice])}
    chosen = [step for step in steps.ORDER if step.__name__ in names]
    prepare_steps(options, names)
    outcomes = [run_together(options, options.setups, size, chosen) for size in options.nodes if chosen]
    if changes := [step for step in steps.CHANGES_OF_CLUSTERS if step.__name__ in names]:
        outcomes += [
            run_together(options, [setup], size, changes) for size in options.nodes for setup in options.setups
        ]
    if "join" in names:
        setups = [name for name in options.setups if name in JOIN_SETUPS]
        outcomes += [run_together(options, setups, size, [steps.join]) for size in options.nodes]
    if "cases" in names:
        outcomes.append(all(run_all(options, SETUPS, options.cases or CASES, save_case)))
    if "beam" in names:
        outcomes.append(run_together(options, list(BEAM_SETUPS), report.BEAM_NODES, [steps.beam]))
    if "curve" in names:
        outcomes.append(run_together(options, list(CURVE_SETUPS), tuning.CURVE_NODES, tuning.CURVE_STEPS))
    if "tuned" in names:
        outcomes.append(run_together(options, list(tuning.COMPARED), tuning.COMPARISON_NODES, tuning.COMPARISON_STEPS))
    return all(outcomes)


def prepare_steps(options: argparse.Namespace, names: set[str]) -> None:
    prepare(options, needed_programs(options, names), "cases" in names, needed_neighbours(options, names))


def needed_programs(options, step_names):
    has_clusters = step_names != {"beam"}
    fixes = {}
    if has_clusters and "serf" in options.setups:
        fixes[options.serf] = "install the package serf"
    if has_clusters and options.setups != ["serf"]:
        fixes[options.program] = BUILD_FIX
    if "beam" in step_names:
        fixes |= {"mix": "install the package elixir", options.bundle: "run `make elixir`, or set --bundle"}
    if step_names & {"curve", "tuned"}:
        fixes[options.memberlist] = "run `make setup-bench`"
    return fixes


def needed_neighbours(options, step_names):
    needed = CASES_NEIGHBOURS if "cases" in step_names else 0
    if step_names - {"cases", "beam"}:
        size = max(options.nodes)
        addresses = size + (steps.REPLACEMENTS + steps.JOINS if "join" in step_names else 0)
        needed = max(needed, len(options.setups) * size * addresses)
    return needed


def save_case(options, record, _log_path):
    sys.stderr.write(results.append(options.results, record) + "\n")
    return True


def run_together(options, setups, size, chosen):
    """Runs each set-up in its own process. Returns whether all of them succeeded."""
    context = multiprocessing.get_context("fork")
    progress = context.Array("i", len(setups), lock=False)
    workers = [
        context.Process(target=run_setup, args=(options, setup, size, chosen, Barrier(progress, index)))
        for index, setup in enumerate(setups)
    ]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    return all(worker.exitcode == 0 for worker in workers)


class Barrier:
    """Lets the set-ups begin each step together. A set-up that waits continues to read its logs."""

    def __init__(self, progress, index):
        self.progress = progress
        self.index = index

    def wait(self, cluster):
        self.progress[self.index] += 1
        cluster.wait(float("inf"), lambda: min(self.progress) >= self.progress[self.index])

    def leave(self):
        self.progress[self.index] = ENDED


def run_setup(options, name, size, chosen, barrier):
    end_with_parent()
    is_join = chosen == [steps.join]
    setup = SETUPS["seed" if is_join and name == "gossip" else name]
    log_path = options.results.with_name(f"{options.run}-{name}-{size}-{chosen[0].__name__}.log")
    try:
        with DetectorCluster(setup, options, size, log_path, barrier) as cluster:
            steps.form(cluster)
            succeeded = [run_step(options, name, cluster, step) for step in chosen]
    except NodeError as error:
        sys.exit(f"error: {name} with {size} nodes: {error}")
    finally:
        barrier.leave()
    sys.exit(0 if all(succeeded) else 1)


def run_step(options, name, cluster, step):
    """Returns whether the step ran. A failed command does not prevent the later steps."""
    cluster.wait_until_complete(steps.RECOVERY_SECONDS_MAX)
    cluster.wait_for_other_setups()
    cluster.begin_measurement()
    identity = dict(run=options.run, setup=name, nodes=len(cluster.nodes), step=step.__name__)
    try:
        for result in step(cluster, options):
            conditions = dict(missing_before=cluster.missing_before, lag=cluster.lag)
            line = results.append(options.results, identity | result | conditions)
            cluster.note(line)
            sys.stderr.write(line + "\n")
    except CommandError as error:
        sys.stderr.write(f"error: {name}, step {step.__name__}: {error}\n")
        return False
    return True


if __name__ == "__main__":
    sys.exit(main())
