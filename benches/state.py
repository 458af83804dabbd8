"""Measures what a slow disk, a daemon's age and many streams cost, where a client sees it.

Each figure is compared with a control in the same run. Everything runs in a network namespace of its own.
"""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from signal import SIGKILL, SIGTERM
from statistics import median

from tests.lab.clock import now
from tests.lab.load import address
from tests.lab.options import daemon_parser
from tests.lab.processes import cpu_seconds, isolate
from tests.lab.state.daemon import HANGS, Daemon, Site
from tests.lab.tables import ratio_goal, table

TRIALS = 5
SYNC_SECONDS = 2
DEPLOYS = 100
DEPLOY_MEMBERS = 50
SERVICE_MEMBERS = 500
STREAMS = 100


def main():
    parser = daemon_parser(__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    options = parser.parse_args()
    isolate()

    lines = []
    for name in options.parts:
        with Site(options) as site:
            lines += PARTS[name](site)
    print(table(["Measurement", "`cluster-host`", "Comparison", "Ratio", "Goal"], lines))


def row(label, unit, ours, control, ratio_max=None):
    """Compares a figure with the `control`, which is a name and a figure."""
    name, other = control
    goal = ratio_goal(ours / other, ratio_max) if ratio_max else ""
    return [label, f"{ours:,.1f} {unit}", f"{name}: {other:,.1f} {unit}", f"{ours / other:.2f}", goal]


def disk(site):
    """Watchers with different disks follow the same instances, of which two drain and one dies in each trial."""
    instances = [site.member() for _ in range(3 * TRIALS + 2)]
    control = site.member("state.enabled = false", service=None)
    slow = site.member(service=None)
    hung = site.member(service=None)
    watchers = [control, hung, slow]
    for watcher in watchers:
        site.wait_until("the instances", lambda: watcher.instances_in_dns() == len(instances))

    hung.set_sync_seconds(HANGS)
    slow.set_sync_seconds(SYNC_SECONDS)

    drains = []
    deaths = []
    commands = site.enter_context(ThreadPoolExecutor())
    for _ in range(TRIALS):
        # As in a rolling deploy, the disk is still busy with the previous drain.
        time.sleep(2 * SYNC_SECONDS)
        instances.pop().command("drain")
        time.sleep(0.2)
        commands.submit(instances.pop().command, "drain")
        drains.append(time_dns(watchers, len(instances)))

        time.sleep(2 * SYNC_SECONDS)
        instances.pop().stop(SIGKILL)
        deaths.append(time_dns(watchers, len(instances)))

    def compared(label, trials, subject, ratio_max=None):
        medians = {watcher: median(trial[watcher] for trial in trials) for watcher in watchers}
        return row(label, "ms", medians[subject], ("no saved state", medians[control]), ratio_max)

    yield compared(f"A drain until DNS shows it, with {SYNC_SECONDS} s per fsync", drains, slow)
    yield compared("A death, on that disk", deaths, slow, 1.1)
    yield compared("A death, on a disk that hangs", deaths, hung, 1.1)


def time_dns(watchers, instances):
    """Returns the milliseconds until each watcher's DNS has that many instances."""
    began = now()
    times = {}
    while len(times) < len(watchers):
        if now() > began + Site.wait_seconds_max:
            raise TimeoutError(f"{instances} instances in DNS")
        for watcher in watchers:
            if watcher not in times and watcher.instances_in_dns() == instances:
                times[watcher] = 1000 * (now() - began)
        time.sleep(0.005)
    return times


def age(site):
    def names(deploy):
        return {f"web@10.1.{deploy}.{number + 1}" for number in range(DEPLOY_MEMBERS)}

    def wait_for(daemon, deploy):
        site.wait_until("the members", lambda: daemon.members().keys() == names(deploy))

    def restart(daemon, deploy):
        """Returns the heap in MiB, and the CPU milliseconds, including what the start leaves to the background."""
        daemon.stop(SIGTERM)
        daemon.start()
        wait_for(daemon, deploy)
        time.sleep(1)
        status = Path(f"/proc/{daemon.process.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024, 1000 * cpu_seconds(daemon.process)

    def restarts(daemon, deploy):
        trials = [restart(daemon, deploy) for _ in range(TRIALS)]
        return [median(figures) for figures in zip(*trials)]

    config = site.write_list(names(0))
    daemon = Daemon(site, config)
    wait_for(daemon, 0)
    new_heap, new_cpu = restarts(daemon, 0)

    for deploy in range(1, DEPLOYS + 1):
        site.write_list(names(deploy))
        wait_for(daemon, deploy)
    heap, cpu = restarts(daemon, DEPLOYS)

    label = f"A restart after {DEPLOYS} deploys of {DEPLOY_MEMBERS} members"
    yield row(f"{label}: heap", "MiB", heap, ("when new", new_heap), 3)
    yield row(f"{label}: CPU time", "ms", cpu, ("when new", new_cpu), 3)


def streams(site):
    def cost_of_change(count):
        # The changes have their own topology, so that reading the long list isn't part of their cost.
        config = site.write_list(f"web@{address(number)}" for number in range(SERVICE_MEMBERS - 1))
        added = ["web@10.2.0.100"]
        daemon = Daemon(site, config + site.write_list(added, "added"))
        site.wait_until("the members", lambda: len(daemon.members()) == SERVICE_MEMBERS)
        clients = [daemon.stream("/v1/endpoints/web?follow=true") for _ in range(count)]
        for client in clients:
            next(client)

        costs = []
        for trial in range(TRIALS):
            before = cpu_seconds(daemon.process)
            added.append(f"web@10.3.0.{trial + 1}")
            site.write_list(added, "added")
            for client in clients:
                next(data for data in client if added[-1] in data)
            costs.append(1000 * (cpu_seconds(daemon.process) - before))
        daemon.stop(SIGKILL)
        return median(costs)

    cost = cost_of_change(STREAMS)
    control = ("one stream", cost_of_change(1))
    label = f"One change to a service of {SERVICE_MEMBERS}, with {STREAMS} endpoint streams: CPU time"
    yield row(label, "ms", cost, control, 10)


PARTS = {"disk": disk, "age": age, "streams": streams}

if __name__ == "__main__":
    main()
