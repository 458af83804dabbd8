"""Runs the cases, as tests or next to Serf. They mostly wait, so they run at the same time, each in its own process."""

import multiprocessing
import sys
import time

from tests.lab.clock import now
from tests.lab.detector.cases import CASES
from tests.lab.detector.cluster import DetectorCluster
from tests.lab.detector.trial import Trial
from tests.lab.processes import end_with_parent

# If all nodes started at the same time, they would wait for the cores.
START_SECONDS_PER_NODE = 0.25


def run_all(options, setups, names, handle_record):
    """Returns for each case and set-up what `handle_record` has returned."""
    selected = {*options.setups, *(["seed"] if "gossip" in options.setups else [])}
    context = multiprocessing.get_context("fork")
    workers = []
    for case in map(CASES.get, names):
        for setup in sorted(selected & {*case.setups, "serf"}):
            workers.append(context.Process(target=run_one, args=(options, setups, case, setup, handle_record)))
            workers[-1].start()
            time.sleep(case.size * START_SECONDS_PER_NODE)
    for worker in workers:
        worker.join()
    return [worker.exitcode == 0 for worker in workers]


def run_one(options, setups, case, setup, handle_record):
    end_with_parent()
    began = now()
    log_path = options.results.with_name(f"{options.run}-{case.name}-{setup}.log")
    with DetectorCluster(setups[setup], options, case.size, log_path) as cluster:
        result = Trial(cluster).run(case.scenario)
    record = dict(run=options.run, case=case.name, setup=setup, **result, duration=now() - began, lag=cluster.lag)
    sys.exit(0 if handle_record(options, record, log_path) else 1)
