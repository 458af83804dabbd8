"""Counts the Erlang connections that a rolling deploy breaks between nodes that it isn't replacing.

As in Kubernetes, DNS drops a node a few seconds before it stops. libcluster disconnects it at once, although it still
runs. To prevent overlapping partitions, OTP's `global` then disconnects healthy nodes from each other too.
"""

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.lab.erlang.mesh import build
from tests.lab.failover import SETUPS, FailoverMesh
from tests.lab.netsplits import HEALING_SECONDS_MAX, form, sleep
from tests.lab.processes import become_root, in_parallel
from tests.lab.tables import marked, table

REPLACEMENTS = 6
# The time that a `preStop` hook, or the application's own shutdown, keeps a node running after DNS has dropped it.
SHUTDOWN_SECONDS = 5
# The failover suite's setups, with the titles of their columns.
COLUMNS = {"dns": "`ClusterHost`", "dns-control": "libcluster's rule", "query-control": "dns_cluster's rule"}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="cluster-host, with the strategies linked in")
    parser.add_argument("--logs", type=Path, required=True, help="directory for the logs")
    options = parser.parse_args()
    become_root()
    options.logs.mkdir(parents=True, exist_ok=True)

    with tempfile.TemporaryDirectory() as directory:
        build(Path(directory), options.program)
        cells = in_parallel(deploy, [(name, Path(directory), options.logs) for name in COLUMNS])

    header = [f"{REPLACEMENTS} replacements among {SETUPS['dns'].size} nodes", *COLUMNS.values(), "Goal"]
    print(table(header, [["Connections broken between healthy nodes", *cells, marked("0", cells[0] == "0")]]))


def deploy(name: str, directory: Path, logs: Path) -> str:
    """Returns the setup's cell in the table. A cluster that doesn't heal is a result too."""
    with FailoverMesh(SETUPS[name], directory, logs / f"{name}.log") as mesh:
        form(mesh)
        broken = 0
        for turn in range(REPLACEMENTS):
            node = turn % len(mesh.nodes)
            has_healed = replace(mesh, node)
            broken += count_broken_pairs(mesh, node)
            if not has_healed:
                return f"{broken}, and stuck at replacement {turn + 1}"
        return str(broken)


def replace(mesh: FailoverMesh, node: int) -> bool:
    """Returns whether the cluster has healed."""
    # Every node has to look up the complete list first.
    sleep(1.5, 2.5)
    mesh.losses.clear()
    mesh.note(f"replacing n{node}")

    mesh.dns.omit(node)
    time.sleep(SHUTDOWN_SECONDS)
    mesh.stop(node)
    mesh.start(node)
    mesh.dns.omit()
    if not mesh.wait_until_complete(HEALING_SECONDS_MAX):
        return False
    mesh.send_traffic([node])
    return True


def count_broken_pairs(mesh: FailoverMesh, node: int) -> int:
    """Counts the pairs of other nodes that lost their connection, each once."""
    pairs = {frozenset([loss.observer, loss.subject]) for loss in mesh.losses}
    return sum(node not in pair for pair in pairs)


if __name__ == "__main__":
    sys.exit(main())
