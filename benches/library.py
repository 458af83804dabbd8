"""Compares the nodes in benches/library. Each setup has its own network, and all run at the same time."""

import argparse
import itertools
import multiprocessing
import statistics
import tempfile
import time
from pathlib import Path

from tests.lab import DETECTOR_PORT, ROOT
from tests.lab.clock import now
from tests.lab.library import ractor
from tests.lab.library.fleet import Fleet
from tests.lab.network import address
from tests.lab.processes import become_root, memory_of, run
from tests.lab.tables import marked, table

NODES = 5
ROUNDS = 4
# chitchat learns how often heartbeats arrive, and is slow to report a death until it has.
WARM_UP_SECONDS = 60
REST_SECONDS = 20
SETUPS = {
    "`libcluster`": ["libcluster-node"],
    "chitchat, defaults": ["chitchat-node"],
    # Two ways to make it report a death about as fast as we do: more gossip, or less patience.
    "chitchat, 220 ms": ["chitchat-node", "220"],
    "chitchat, 500 ms and phi 3": ["chitchat-node", "500", "3"],
}
ROWS = {
    "join": ("A start until all nodes see each other", "{:.2f} s"),
    "death": ("A dead machine until all survivors report it", "{:.2f} s"),
    "later_death": ("The same, just after another node has joined", "{:.2f} s"),
    "packets": ("Packets that a node sends per second", "{:.1f}"),
    "memory": ("A node's unreclaimable memory", "{:.2f} MiB"),
    "crates": ("Crates on top of tokio", "{}"),
}
DEPENDENCIES = {
    "libcluster-node": f'libcluster = {{ path = "{ROOT}/crates/libcluster" }}',
    "chitchat-node": 'chitchat = "0.13"',
}
RACTOR_SECONDS_MAX = 3


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/library/debug")
    options = parser.parse_args()
    become_root()
    compare(options.programs.resolve())


def compare(programs):
    with multiprocessing.Pool(len(SETUPS), maxtasksperchild=1) as pool:
        ours, *others = pool.starmap(measure, [(programs, *setup) for setup in SETUPS.values()], chunksize=1)

    lines = []
    for key, (title, unit) in ROWS.items():
        cells = [f"{unit.format(other[key])} ({ours[key] / other[key]:.2f})" for other in others]
        lines.append([title, unit.format(ours[key]), *cells])
    lines.append(["False reports at rest", *(str(result["false_reports"]) for result in (ours, *others))])
    print(table([f"{NODES} nodes", *SETUPS], lines), end="\n\n")

    seconds = max(ractor.death_seconds(programs) for _ in range(ROUNDS))
    goal = marked(f"≤ {RACTOR_SECONDS_MAX} s", seconds <= RACTOR_SECONDS_MAX)
    line = ["A dead machine until its actors are gone", f"{seconds:.2f} s", goal]
    print(table(["The ractor example", f"Slowest of {ROUNDS}", "Goal"], [line]))


def measure(programs, program, *tuning):
    result = {"crates": len(crates(DEPENDENCIES[program]) - crates(""))}
    arguments = [f"{address(0)}:{DETECTOR_PORT}", *tuning]

    with Fleet(NODES + ROUNDS, programs / program, DETECTOR_PORT, arguments, r"nodes: (\d+)") as fleet:
        members = list(range(NODES))
        fleet.start(*members)
        fleet.wait_for_cluster(members)
        time.sleep(WARM_UP_SECONDS - REST_SECONDS)
        result |= measure_rest(fleet, members)

        deaths = []
        joins = []
        for replacement in range(NODES, NODES + ROUNDS):
            # Each round meets the nodes' timers in another phase.
            pause_seconds = 1 + replacement / ROUNDS
            time.sleep(pause_seconds)
            # The oldest node but the seed dies. Its packets are dropped first, so that nothing announces it.
            victim = members.pop(1)
            fleet.network.block(f"iif v{victim}")
            died_at = now()
            fleet.kill(victim)
            deaths.append(fleet.wait_for_cluster(members) - died_at)

            time.sleep(pause_seconds)
            members.append(replacement)
            started_at = now()
            fleet.start(replacement)
            joins.append(fleet.wait_for_cluster(members) - started_at)

    # Only the first death meets survivors that have all warmed up.
    return result | {"death": deaths[0], "later_death": statistics.median(deaths[1:]), "join": statistics.median(joins)}


def measure_rest(fleet, members):
    sent_before, _ = fleet.network.packets()
    time.sleep(REST_SECONDS)
    sent_after, _ = fleet.network.packets()

    changes = [change for machine in members for change in itertools.pairwise(fleet.counts(machine))]
    return {
        "packets": (sent_after - sent_before) / REST_SECONDS / NODES,
        "memory": memory_of(fleet.processes.values())["unreclaimable_mib"] / NODES,
        "false_reports": sum(after < before for (_, before), (_, after) in changes),
    }


def crates(dependency):
    """Returns what a new crate with tokio and this dependency compiles. Our lock file doesn't reach users."""
    with tempfile.TemporaryDirectory() as directory:
        manifest = Path(directory, "Cargo.toml")
        manifest.write_text(f"""
            package = {{ name = "app", edition = "2024" }}
            lib.path = "lib.rs"
            [dependencies]
            tokio = {{ version = "1", features = ["full"] }}
            {dependency}
        """)
        tree = run("cargo", "tree", "--offline", "--manifest-path", manifest, "--edges=normal,build", "--prefix=none")
    return {tuple(line.split()[:2]) for line in tree.splitlines()}


if __name__ == "__main__":
    main()
