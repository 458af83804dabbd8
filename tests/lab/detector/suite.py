"""Runs the cases, as tests or next to Serf. They mostly wait, so they run at the same time, each in its own process."""

import multiprocessing
import sys
import tempfile
import time
from pathlib import Path

from tests.lab.clock import now
from tests.lab.detector import results
from tests.lab.detector.cases import CASES
from tests.lab.detector.cluster import Cluster
from tests.lab.detector.setups import SETUPS
from tests.lab.detector.trial import Trial
from tests.lab.processes import end_with_parent

# If all nodes started at the same time, they would wait for the cores.
START_SECONDS_PER_NODE = 0.25
LOG_TAIL_LINES = 12


def test(options):
    """Returns whether all cases have passed."""
    names = options.cases or [case.name for case in CASES.values() if case.is_test]
    alone = [name for name in names if CASES[name].fills_arp_table]
    groups = [[name for name in names if name not in alone], *([name] for name in alone)]
    outcomes = [outcome for group in groups for outcome in run_all(options, group, print_outcome)]
    if not outcomes:
        sys.exit("error: none of these cases has one of these set-ups; remove --setups")
    summary = "ok" if all(outcomes) else "FAILED"
    print(f"test result: {summary}. {outcomes.count(True)} passed; {outcomes.count(False)} failed")
    return all(outcomes)


def measure(options):
    """Returns whether all cases have run."""
    return all(run_all(options, options.cases or CASES, save))


def run_all(options, names, handle_record):
    """Returns for each case and set-up what `handle_record` has returned."""
    selected = {*options.setups, *(["seed"] if "gossip" in options.setups else [])}
    context = multiprocessing.get_context("fork")
    workers = []
    for case in map(CASES.get, names):
        for setup in sorted(selected & {*case.setups, "serf"}):
            workers.append(context.Process(target=run_one, args=(options, case, setup, handle_record)))
            workers[-1].start()
            time.sleep(case.size * START_SECONDS_PER_NODE)
    for worker in workers:
        worker.join()
    return [worker.exitcode == 0 for worker in workers]


def run_one(options, case, setup, handle_record):
    end_with_parent()
    began = now()
    log_path = options.results.with_name(f"{options.run}-{case.name}-{setup}.log")
    with tempfile.TemporaryDirectory() as directory, log_path.open("wb") as log:
        cluster = Cluster(SETUPS[setup](options, case.size, Path(directory)), log)
        try:
            result = Trial(cluster).run(case.scenario)
        finally:
            cluster.close()
    record = dict(run=options.run, case=case.name, setup=setup, **result, duration=now() - began, lag=cluster.lag)
    sys.exit(0 if handle_record(options, record, log_path) else 1)


def print_outcome(_options, record, log_path):
    """Returns whether the case has passed. Only the log of a failure is retained."""
    problems = record["problems"]
    outcome = "FAILED" if problems else "ok"
    lines = [f"test {record['case']} ({record['setup']}) ... {outcome}, {record['duration']:.0f} s"]
    if problems:
        tail = log_path.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
        lines += [f"  {problem}" for problem in problems]
        lines += [f"  the test was late by at most {record['lag']:.2f} s; {log_path} ends with:"]
        lines += [f"    {line}" for line in tail]
    else:
        log_path.unlink()
    # One write, so that the lines of two cases do not mix.
    sys.stdout.write("\n".join(lines) + "\n")
    return not problems


def save(options, record, _log_path):
    sys.stderr.write(results.append(options.results, record) + "\n")
    return True
