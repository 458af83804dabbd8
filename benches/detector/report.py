"""The goals, and the tables in Markdown that compare the results with them."""

import math
from dataclasses import dataclass

from benches.detector import tuning
from benches.detector.results import format_figure
from tests.lab.detector.cases import CASES
from tests.lab.tables import MISSED, marked, table

BEAM_NODES = 5
GOSSIP = ("gossip", "seed")


@dataclass(frozen=True)
class Row:
    label: str
    step: str
    field: str
    unit: str = ""
    # The goal is a ratio to the comparison, or a value.
    ratio_max: float | None = None
    value_max: float | None = None
    # The goal applies only to this size.
    size: int | None = None
    # The row shows only these set-ups.
    setups: tuple[str, ...] | None = None
    # The step of Serf that is the comparison, if it is another one.
    serf_step: str | None = None


ROWS = [
    Row("Power loss, until all survivors report it", "hole", "seconds", " s", ratio_max=0.2),
    Row("A node that only sends, until all others report it", "deaf", "seconds", " s", ratio_max=0.7),
    Row("`kill -9`, until all survivors report it", "kill", "seconds", " s", ratio_max=0.2),
    Row("Frozen process, until all survivors report it", "stop", "seconds", " s", ratio_max=1),
    Row("Healing after a partition of {duration:g} s", "split", "seconds", " s", ratio_max=0.2),
    Row("Join with seeds, after {replacements} replacements", "join", "seconds", " s", ratio_max=1),
    Row("New attribute, until all nodes report it", "tags", "seconds", " s", ratio_max=0.5, size=50),
    Row("Draining, compared with `serf tags`", "drain", "seconds", " s", ratio_max=0.5, size=50, serf_step="tags"),
    Row("{restarts} restarts: duration", "roll", "seconds", " s"),
    Row("{restarts} restarts: packets sent per node", "roll", "sent", ratio_max=1, size=100),
    Row("{restarts} restarts: CPU time per node", "roll", "cpu_ms", " ms", ratio_max=0.5, size=100),
    Row("A third is cut off, until all others report it", "zone", "seconds", " s", ratio_max=0.2, size=100),
    Row("A third is cut off: packets sent per node", "zone", "sent", ratio_max=3, size=100),
    Row("Cold start: packets sent per node", "cold", "sent"),
    # A cold start's duration would only show that all nodes share this machine's cores.
    Row("Cold start: CPU time of the average node", "cold", "cpu_ms", " ms"),
    Row("Cold start: CPU time of the busiest node", "cold", "busiest_cpu_ms", " ms"),
    Row("Packets sent per node per second", "rest", "sent", value_max=5),
    Row("Packets received per node per second", "rest", "received", ratio_max=2, setups=GOSSIP),
    Row("CPU time per node per second", "rest", "cpu_ms", " ms", ratio_max=0.7),
    Row("Proportional memory per node", "rest", "proportional_mib", " MiB", ratio_max=1),
    Row("Unreclaimable memory per node", "rest", "unreclaimable_mib", " MiB", ratio_max=1),
    Row("False `down`: 30 % packet loss for {duration:g} s", "loss", "false_downs", value_max=0),
    Row("False `down`: one broken link for {duration:g} s", "link", "false_downs", value_max=0),
    Row("False `down`: three pauses of {duration:g} s", "pause", "false_downs", value_max=0),
    Row("False `down`: busy cores for {duration:g} s", "busy", "false_downs", value_max=0),
    Row("False `down`: three network outages of {duration:g} s", "blip", "false_downs", value_max=0),
    Row("`down` in three network outages of {duration:g} s", "outage", "false_downs"),
]
BEAM_ROWS = {
    "beam": Row("`node_down` of a subscriber", "beam", "seconds", " s", ratio_max=0.1),
    "beam-0": Row("`nodedown` with `disconnect_after: 0`", "beam", "nodedown_seconds", " s", ratio_max=0.05),
    "beam-3000": Row("`nodedown` with `disconnect_after: 3_000`", "beam", "nodedown_seconds", " s", ratio_max=0.1),
}


def render(results):
    """Returns the report. It contains `MISSED` if a goal is missed."""
    parts = tuning.render(results)
    for size in results.sizes():
        parts += [
            f"### {size} nodes",
            size_table(results, size),
            "\n".join(f"- {note}" for note in notes(results, size)),
        ]
    if results.cases:
        parts += [
            "### Faults of real networks",
            cases_table(results),
            "\n".join(f"- {note}" for note in case_notes(results)),
        ]
    if results.records("beam", BEAM_NODES, "beam"):
        parts += ["### Elixir nodes", beam_table(results)]
    return "\n\n".join(filter(None, parts))


def size_table(results, size):
    setups = results.setups(size)
    lines = []
    for row in ROWS:
        records = [record for setup in (*setups, "serf") for record in results.records(setup, size, row.step)]
        if not records:
            continue
        has_goal = row.size in (None, size)
        theirs = results.figure("serf", size, row.serf_step or row.step, row.field)
        cells = []
        for setup in setups:
            is_shown = row.setups is None or setup in row.setups
            ours = results.figure(setup, size, row.step, row.field) if is_shown else None
            is_valid = all(map(is_valid_record, results.records(setup, size, row.step)))
            cells.append(cell(row, ours, theirs, has_goal, is_valid))
        lines.append([row.label.format(**records[0]), *cells, format_figure(theirs, row.unit), goal(row, has_goal)])
    return table(["Measurement", *setups, "Serf", "Goal"], lines)


def cases_table(results):
    lines = []
    worse_cases = set()
    is_compared = False
    for case in CASES.values():
        theirs = results.cases.get((case.name, "serf"))
        for setup in case.setups:
            if not (ours := results.cases.get((case.name, setup))):
                continue
            is_compared |= theirs is not None
            comparison = "–" if theirs is None else "yes" if is_worse(ours, theirs) else "no"
            if comparison == "yes" and case.is_known_limit:
                comparison = "yes, a known limit"
            elif comparison == "yes":
                worse_cases.add(case.name)
            lines.append([case.label, setup, case_cell(ours), case_cell(theirs), comparison])
    if is_compared:
        count = f"{len(worse_cases)} {MISSED}" if worse_cases else "0"
        lines.append(["Cases with a worse result than Serf's, without known limits (goal: 0)", "", "", "", count])
    return table(["Case: false `down` / missing pairs / report of a death", "Setup", "Result", "Serf", "Worse"], lines)


def is_worse(ours, theirs):
    def faults(record):
        seconds = math.inf if record["seconds"] is None else record["seconds"]
        return record["false_downs"], record["missing"], seconds, bool(record["problems"])

    return any(our > their for our, their in zip(faults(ours), faults(theirs)))


def case_cell(record):
    if record is None:
        return "–"
    seconds = "none" if record["seconds"] is None else f"{record['seconds']:.1f} s"
    return f"{record['false_downs']} / {record['missing']} / {seconds}"


def case_notes(results):
    for (name, setup), record in sorted(results.cases.items()):
        if record["problems"]:
            yield f"{setup}, case `{name}`: {'; '.join(record['problems'])}."
        if results.cases.get((name, "serf"), record)["run"] != record["run"]:
            yield f"{setup}, case `{name}`: Serf was measured in another run."


def beam_table(results):
    tick = results.figure("beam", BEAM_NODES, "beam", "nodedown_seconds")
    lines = [
        [
            row.label,
            cell(row, results.figure(setup, BEAM_NODES, "beam", row.field), tick),
            format_figure(tick, row.unit),
            goal(row),
        ]
        for setup, row in BEAM_ROWS.items()
    ]
    return table(
        [f"Power loss among {BEAM_NODES} Elixir nodes", "At all survivors", "`nodedown` by Erlang's tick", "Goal"],
        lines,
    )


def cell(row, ours, theirs, has_goal=True, is_valid=True):
    text = format_figure(ours, row.unit)
    if ours is None:
        return text
    is_reached = is_valid and not ours.is_lower_bound
    if row.value_max is not None:
        is_reached &= ours.value <= row.value_max
    elif row.ratio_max is None:
        return text
    elif theirs and theirs.value and not ours.is_lower_bound:
        ratio = ours.value / theirs.value
        # An upper bound has to be rounded up to stay true.
        text += f" (under {math.ceil(ratio * 100) / 100:.2f})" if theirs.is_lower_bound else f" ({ratio:.2f})"
        is_reached &= ratio <= row.ratio_max
    return marked(text, is_reached or not has_goal)


def goal(row, has_goal=True):
    if has_goal and row.ratio_max is not None:
        return f"ratio ≤ {row.ratio_max:g}"
    if has_goal and row.value_max is not None:
        return f"≤ {row.value_max:g}" if row.value_max else "0"
    return "none"


def is_valid_record(record):
    """A member that is already down cannot go down, and a partition that is not noticed needs no healing."""
    # The step ends with the first join that does not finish, which the median would hide.
    if record["step"] == "join" and record["seconds"] is None:
        return False
    return record["missing_before"] == 0 and not (record["step"] == "split" and record["unaware"])


def notes(results, size):
    """Yields what the medians do not show."""
    lags = {}
    for (setup, nodes, step), records in results.steps.items():
        if nodes != size:
            continue
        lags[step] = max(lags.get(step, 0), *(record["lag"] for record in records))
        where = f"{setup}, step `{step}`"
        if any(record["missing_before"] for record in records):
            yield f"{where}: the cluster was not complete at the start."
        if step == "split" and records[0]["unaware"]:
            yield f"{where}: {records[0]['unaware']} nodes did not report the complete other half as down."
        if false_ups := records[0].get("false_ups"):
            yield f"{where}: {false_ups} false `up` about the other half."
        if step == "join" and records[-1]["seconds"] is None:
            yield f"{where}: a join did not finish after {records[-1]['replaced']} replacements."
        if unfinished := sum(record.get("seconds", 0) is None for record in records):
            yield f"{where}: {unfinished} of {len(records)} runs did not finish in {records[0]['limit']} s."
        false_downs = sum(record.get("false_downs", 0) for record in records)
        if false_downs and not any(row.step == step and row.field == "false_downs" for row in ROWS):
            yield f"{where}: {false_downs} false `down` about other nodes."
        serf_records = results.records("serf", size, step)
        if serf_records and serf_records[0]["run"] != records[0]["run"]:
            yield f"{where}: Serf was measured in another run."
    step = max(lags, key=lags.get)
    yield f"The benchmark itself was late by at most {lags[step]:.2f} s, in the step `{step}`."
