"""The file of raw results, with one line of JSON for each measurement."""

import json
import math
from collections import namedtuple
from statistics import median

from benches.detector.setups import GENERAL_SETUPS

# If `is_lower_bound`, the wait ended at `value` without the expected events.
Figure = namedtuple("Figure", "value is_lower_bound")


def append(path, record):
    rounded = {key: round(value, 3) if isinstance(value, float) else value for key, value in record.items()}
    line = json.dumps(rounded)
    with path.open("a") as file:
        file.write(line + "\n")
    return line


class Results:
    """For each set-up, size and step: the records of the latest run that has measured it."""

    def __init__(self, path):
        self.steps = {}
        # For each case and set-up: the latest record.
        self.cases = {}
        for line in path.read_text().splitlines():
            record = json.loads(line)
            if "case" in record:
                self.cases[record["case"], record["setup"]] = record
                continue
            records = self.steps.setdefault((record["setup"], record["nodes"], record["step"]), [])
            if records and records[0]["run"] != record["run"]:
                records.clear()
            records.append(record)

    def records(self, setup, size, step):
        return self.steps.get((setup, size, step), [])

    def sizes(self):
        return sorted({size for setup, size, _ in self.steps if setup in GENERAL_SETUPS})

    def setups(self, size):
        """Returns the set-ups of `cluster-host` that have results for this size."""
        measured = {setup for setup, nodes, _ in self.steps if nodes == size}
        return sorted(setup for setup in GENERAL_SETUPS if setup in measured and setup != "serf")

    def figure(self, setup, size, step, field):
        """Returns the median of a field, or None without results."""
        records = self.records(setup, size, step)
        if not records:
            return None
        value = median(math.inf if record[field] is None else record[field] for record in records)
        return Figure(records[0]["limit"], True) if value == math.inf else Figure(value, False)


def format_figure(figure, unit):
    if figure is None:
        return "–"
    if figure.is_lower_bound:
        return f"over {figure.value:g}{unit}"
    decimals = 0 if isinstance(figure.value, int) else 2 if figure.value < 1 else 1
    return f"{figure.value:.{decimals}f}{unit}"
