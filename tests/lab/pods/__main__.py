"""Applies deploy/kubernetes to a real Kubernetes control plane, and checks what the guide promises.

etcd, the API server, the controllers, the scheduler, kube-proxy, CoreDNS and kubectl are real. The lab plays the
kubelet (nodes.py, kubelet.py) and the network plugin (network.py), because those need privileges and a container
registry. Each scenario has its own namespace, nodes and CoreDNS (cluster.py), so several can run at once.

Run it with `make lab SUITE=pods`, which starts it in namespaces of its own.
"""

import argparse
import os
import shutil
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.lab.pods import network
from tests.lab.pods.cluster import Cluster
from tests.lab.pods.control_plane import ControlPlane
from tests.lab.pods.images import Registry
from tests.lab.pods.scenarios import elixir, failover, outages, sidecar

# The slowest ones come first, so that the run doesn't end with one long scenario on its own.
MODULES = (failover, outages, sidecar, elixir)
SCENARIOS = {scenario.__name__: scenario for module in MODULES for scenario in module.SCENARIOS}
OUTPUT_LOCK = threading.Lock()


def main():
    options = parse_options()

    # In the machine's own network namespace, the lab would change its routes and its firewall.
    if not network.is_isolated():
        sys.exit("error: the lab needs namespaces of its own; start it with scripts/isolated.sh")

    logs = options.directory / "logs"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)

    network.set_up_router()
    registry = Registry(options)
    plane = ControlPlane(logs)

    names = options.scenarios or list(SCENARIOS)
    with ThreadPoolExecutor(options.jobs) as pool:
        runs = [
            pool.submit(run, name, Cluster(number, plane, registry, logs / name, options.outages))
            for number, name in enumerate(names, 1)
        ]
    failed = [name for name, outcome in zip(names, runs) if not outcome.result()]

    print(f"{len(names) - len(failed)} of {len(names)} scenarios passed. The logs are in {logs}.", file=sys.stderr)
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


def parse_options():
    def path(text):
        return Path(text).resolve()

    parser = argparse.ArgumentParser(
        prog=__package__, description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--program", type=path, required=True, help="cluster-host-bare")
    parser.add_argument("--plugins", type=path, required=True, help="the directory with libstrategy_k8s.so")
    parser.add_argument("--bundle", type=path, required=True, help="cluster-host, for the Elixir package")
    parser.add_argument("--directory", type=path, required=True, help="where to put the images and the logs")
    parser.add_argument("--jobs", type=int, default=4, help="how many scenarios run at once (default: 4)")
    parser.add_argument("--outages", type=int, default=3, help="how often a scenario cuts a pod off (default: 3)")
    parser.add_argument("scenarios", nargs="*", help=f"any of these (default: all): {' '.join(SCENARIOS)}")
    options = parser.parse_args()

    for name in options.scenarios:
        if name not in SCENARIOS:
            parser.error(f"there is no scenario {name}; --help lists them")
    return options


def run(name, cluster):
    """Runs one scenario, prints its result, and returns whether it passed."""
    started = time.monotonic()
    failure = ""

    try:
        with cluster:
            SCENARIOS[name](cluster)
    except Exception:
        failure = traceback.format_exc()

    verdict = "FAILED" if failure else "ok"
    heading = f"{verdict} {name} ({time.monotonic() - started:.0f} s, load {os.getloadavg()[0]:.0f})"
    # Standard output has only the figures, as a Markdown list, which `make bench` copies to its page.
    with OUTPUT_LOCK:
        print(f"{heading}\n{failure}", end="", file=sys.stderr, flush=True)
        for figure in cluster.figures:
            print(f"- {figure}", flush=True)
    return not failure


main()
