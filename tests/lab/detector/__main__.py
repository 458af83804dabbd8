"""Tests the failure detector and gossip under the faults of real networks. The exit code is 1 if a case fails.

Each case has a small cluster of its own. In the cases that need seeds, a seed replaces gossip.
"""

import sys

from tests.lab.detector.cases import CASES
from tests.lab.detector.options import BUILD_FIX, Parser, prepare
from tests.lab.detector.setups import CASE_SETUPS
from tests.lab.detector.suite import run_all

LOG_TAIL_LINES = 12


def main() -> int:
    parser = Parser(__package__, __doc__, CASE_SETUPS, ["gossip", "list"])
    options = parser.parse_args()
    prepare(options, {options.program: BUILD_FIX}, has_cases=True)
    return 0 if test(options) else 1


def test(options):
    """Returns whether all cases have passed."""
    names = options.cases or [case.name for case in CASES.values() if case.is_test]
    alone = [name for name in names if CASES[name].fills_arp_table]
    groups = [[name for name in names if name not in alone], *([name] for name in alone)]
    outcomes = [outcome for group in groups for outcome in run_all(options, CASE_SETUPS, group, print_outcome)]
    if not outcomes:
        sys.exit("error: none of these cases has one of these set-ups; remove --setups")
    summary = "ok" if all(outcomes) else "FAILED"
    print(f"test result: {summary}. {outcomes.count(True)} passed; {outcomes.count(False)} failed")
    return all(outcomes)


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


if __name__ == "__main__":
    sys.exit(main())
