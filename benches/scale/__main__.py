"""Measures the CPU time and memory of each operation that users call, in clusters of several sizes.

An operation may cost in proportion to what it changes or returns, but not to the whole cluster. So it misses its goal
if its CPU time per item more than doubles between the last two sizes, in any shape.

The table has the figures of the first shape that runs an operation, and the highest growth of all shapes. Standard
error has every figure. Everything runs in namespaces of its own.
"""

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from benches.scale.costs import GROWTH_MAX, Cost, Operation, Subject, growth, measure
from benches.scale.daemon import Daemon
from benches.scale.embedded import ElixirNode, RustNode
from benches.scale.operations import PARTS
from benches.scale.site import SHAPES, Shape, Site
from benches.scale.sources import IsolatedDaemon, KubernetesDaemon
from tests.lab import ROOT
from tests.lab.options import daemon_parser
from tests.lab.processes import isolate, raise_file_limit
from tests.lab.tables import marked, table

SUBJECTS: dict[str, type[Subject]] = {
    "isolated": IsolatedDaemon,
    "kubernetes": KubernetesDaemon,
    "rust": RustNode,
    "elixir": ElixirNode,
}
# Host names only make a difference to these.
HOST_NAME_PARTS = ["lifecycle", "changes", "dns", "lookups"]


def main() -> None:
    parser = daemon_parser(__doc__)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/release", help="where benches/src/bin is built")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--sizes", nargs="+", type=int, default=[50, 5_000, 50_000], help="numbers of members")
    options = parser.parse_args()
    if len(options.sizes) < 2:
        parser.error("--sizes needs at least two numbers to compare")
    isolate()
    raise_file_limit()
    # Waking a thread on another core can cost several times as much as a small operation.
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])

    results: dict[Operation, list[list[Cost]]] = {it: [] for part in options.parts for it in PARTS[part]}
    with tempfile.TemporaryDirectory() as directory:
        site = Site(Path(directory), options.program, options.plugins, options.programs.resolve())
        for name in options.shapes:
            for operation, costs in run(site, SHAPES[name], options.parts, options.sizes):
                print(name, *row(operation, [costs]), sep=" | ", file=sys.stderr, flush=True)
                results[operation].append(costs)

    header = ["Operation", *(f"{size:,}" for size in options.sizes), "Memory", "Item", "Growth per item"]
    print(table(header, [row(operation, shapes) for operation, shapes in results.items() if shapes]))


def run(site: Site, shape: Shape, parts: list[str], sizes: list[int]) -> Iterator[tuple[Operation, list[Cost]]]:
    """Yields each operation with its cost at each size."""
    if shape.has_host_names:
        parts = [part for part in parts if part in HOST_NAME_PARTS]
    else:
        parts = [part for part in parts if part != "lookups"]
    if shape.service_size:
        # How the members are divided into services makes no difference to a source.
        parts = [part for part in parts if part not in ("isolated", "kubernetes")]

    kinds: list[type[Subject]] = [Daemon, *SUBJECTS.values()]
    for kind in kinds:
        operations = [it for part in parts if SUBJECTS.get(part, Daemon) is kind for it in PARTS[part]]
        if shape.trouble:
            operations = [it for it in operations if kind is Daemon and it.label in shape.trouble]
        if not operations:
            continue
        with ExitStack() as stack:
            subjects = [stack.enter_context(kind(site, shape, shape.members(size))) for size in sizes]
            for operation in operations:
                yield operation, measure(operation, subjects)


def row(operation: Operation, shapes: list[list[Cost]]) -> list[str]:
    worst = max(map(growth, shapes))
    times = [duration(cost.seconds) for cost in shapes[0]]
    memory = f"{shapes[0][-1].mib:.0f} MiB"
    return [operation.label, *times, memory, operation.item, marked(f"{worst:.1f}", worst <= GROWTH_MAX)]


def duration(seconds: float) -> str:
    if seconds >= 1:
        return f"{seconds:.1f} s"
    if seconds >= 0.01:
        return f"{seconds * 1e3:.0f} ms"
    if seconds >= 0.001:
        return f"{seconds * 1e3:.1f} ms"
    return f"{seconds * 1e6:.{0 if seconds >= 1e-5 else 1}f} µs"


if __name__ == "__main__":
    main()
