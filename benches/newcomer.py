"""Times an Elixir node that joins two others by gossip, with `ClusterHost` and with libcluster.

The clock starts when the newcomer starts the library. Our `start_link` waits for `global` and libcluster's doesn't, so
their return says nothing. Both are timed until the node is connected to the other two, and until it can use global names.

libcluster is measured only if LIBCLUSTER_EBIN lists the directories with its compiled modules and those of telemetry.
Run this with scripts/isolated.sh, so that the heartbeats stay on loopback and no process is left behind.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.lab import ROOT
from tests.lab.processes import end, run, spawn
from tests.lab.tables import ratio_goal, table

# Each row's title, and the highest ratio to libcluster.
ROWS = [("Until it's connected to both", 0.5), ("Until it can use global names", 1)]
# Long enough for the running nodes to finish dealing with the last arrival or departure.
SETTLE_SECONDS = 1
SECRET = "kq3Zr8vT1xW5bN7mC2hJ9sLd4fGy6PaE"

START_OURS = """
{:ok, _} = Application.ensure_all_started(:cluster_host)
{:ok, _} = ClusterHost.start_link(topologies: [shop: [strategy: "authenticated_gossip", config: CONFIG]])
"""
START_THEIRS = """
{:ok, _} = Cluster.Supervisor.start_link([[shop: [strategy: Cluster.Strategy.Gossip, config: CONFIG]]])
"""
RESIDENT = """
START
IO.puts("RESULT")
Process.sleep(:infinity)
"""
# Another process notes the connections, because they come while our `start_link` is still waiting.
NEWCOMER = """
main = self()
now = fn -> System.monotonic_time(:microsecond) end

spawn(fn ->
  :net_kernel.monitor_nodes(true)
  send(main, :watching)
  for _ <- 1..2, do: (receive do {:nodeup, _} -> :ok end)
  send(main, {:connected, now.()})
end)

receive do :watching -> :ok end
began = now.()
START
connected = receive do {:connected, at} -> at after 20_000 -> raise "the nodes don't connect" end
:ok = :global.sync()
IO.puts("RESULT #{connected - began} #{now.() - began}")
"""


@dataclass(frozen=True)
class Library:
    name: str
    code_paths: list[str]
    start: str
    port: int


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="cluster-host, with the strategies linked in")
    parser.add_argument("--runs", type=int, default=21, help="number of newcomers with each library")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as directory:
        libraries = [Library("ours", [build(Path(directory), options.program)], START_OURS, 45001)]
        if paths := os.environ.get("LIBCLUSTER_EBIN"):
            libraries.append(Library("libcluster", paths.split(":"), START_THEIRS, 45002))
        medians = measure(libraries, options.runs)

    header = ["An Elixir node joins two others by gossip", "`ClusterHost`", "libcluster", "Ratio", "Goal"]
    print(table(header, [row(*goal, *times) for goal, *times in zip(ROWS, *medians)]))


def build(directory, program):
    """Compiles the package, and returns the directory with its modules."""
    package = directory / "cluster_host"
    shutil.copytree(ROOT / "elixir", package, ignore=shutil.ignore_patterns("_build", "priv"))
    (package / "priv/plugins").mkdir(parents=True)
    shutil.copy(program, package / "priv/cluster-host")
    run("mix", "compile", cwd=package, env=os.environ | {"MIX_ENV": "prod"})
    return str(package / "_build/prod/lib/cluster_host/ebin")


def measure(libraries, runs):
    """Returns each library's median for each row. They take turns, so a busy moment is as likely to hit either."""
    residents = []
    try:
        for library in libraries:
            for name in ("a", "b"):
                residents.append(start_node(library, name, RESIDENT))
                read_result(residents[-1])
        turns = [[join(library, f"new{number}") for library in libraries] for number in range(runs)]
    finally:
        for node in residents:
            end(node)

    return [[statistics.median(times) for times in zip(*joins)] for joins in zip(*turns)]


def join(library, name):
    """Returns a newcomer's times, in milliseconds."""
    time.sleep(SETTLE_SECONDS)
    node = start_node(library, name, NEWCOMER)
    times = [int(microseconds) / 1000 for microseconds in read_result(node)]
    node.communicate()
    return times


def start_node(library, name, script):
    config = f'[port: {library.port}, multicast_if: "127.0.0.1", secret: "{SECRET}"]'
    code = script.replace("START", library.start.replace("CONFIG", config))
    paths = [word for path in library.code_paths for word in ("-pa", path)]
    command = ["elixir", "--name", f"{library.name}_{name}@127.0.0.1", "--cookie", library.name, *paths, "-e", code]
    environment = os.environ | {"LC_ALL": "C.UTF-8"}
    return spawn(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def read_result(node):
    log = []
    for line in node.stdout:
        if line.startswith("RESULT"):
            return line.split()[1:]
        log.append(line)
    raise RuntimeError(f"a node has exited:\n{''.join(log)}")


def row(title, ratio_max, ours, theirs=None):
    if theirs is None:
        return [title, f"{ours:.0f} ms", "not measured, because `LIBCLUSTER_EBIN` is not set", "", ""]
    ratio = ours / theirs
    return [title, f"{ours:.0f} ms", f"{theirs:.0f} ms", f"{ratio:.2f}", ratio_goal(ratio, ratio_max)]


if __name__ == "__main__":
    sys.exit(main())
