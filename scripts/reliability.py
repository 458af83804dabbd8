#!/usr/bin/env -S python3 -B
"""Writes the tables and plots of docs/reference/reliability.md from the results of the runs in `make reliability`."""

import html
import json
import os
import re
import statistics
import sys
from pathlib import Path

from generated import fill, versions

RESULTS = Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "reliability"
PAGE = Path("docs/reference/reliability.md")


def main():
    os.chdir(Path(__file__).resolve().parent.parent)
    sections = {
        "versions": versions(),
        "faults": faults(read("faults/*.json", "make lab SUITE=faults")),
        "sim": simulations(read("sim/*.json", "make sim SIZE=large")),
        "fuzz": fuzzing(find("fuzz/*.log", "make fuzz")),
    }
    fill(PAGE, sections)


def read(pattern, command):
    return [json.loads(path.read_text()) for path in find(pattern, command)]


def find(pattern, command):
    return sorted(RESULTS.glob(pattern)) or sys.exit(f"error: {RESULTS / pattern} is missing; run {command}")


def faults(results):
    rows = []
    for result in results:
        shown = f"after {result['shown_after_s']:.1f} s: {result['shown']}" if result["shown"] else "not shown"
        rows.append(
            [result["fault"], result["injected"], shown, result["lost"], f"{result['recovered_after_s']:.1f} s"]
        )
    bars = [(result["fault"], round(result["recovered_after_s"], 1)) for result in results]
    picture = plot("faults", "Seconds from the end of the fault to the recovery", sorted(bars, key=lambda bar: bar[1]))
    return table(["Fault", "Injection", "Shown", "Lost", "Recovery"], rows) + picture


def simulations(results):
    rows, all_times = [], []
    for result in sorted(results, key=lambda result: result["nodes"]):
        times = result["recovered_after_s"]
        all_times += times
        recovery = [f"{figure(times):.1f} s" for figure in (statistics.median, max)]
        rows.append([f"{len(times):,}", result["nodes"], result["minutes"], result["seed"], *recovery])
    bars = [(f"{low} to {low + 5} s", sum(low <= time < low + 5 for time in all_times)) for low in range(0, 65, 5)]
    picture = plot("sim", "Simulated clusters by their time to recover", bars)
    return (
        table(["Clusters", "Nodes", "Minutes with faults", "Seed", "Median recovery", "Longest recovery"], rows)
        + picture
    )


def fuzzing(logs):
    """Reads the figures from libFuzzer's logs, which only say `Done` after a run without a failure."""
    figures = [r"runs in (\d+) second", r"number_of_executed_units: +(\d+)", r" cov: (\d+)", r"peak_rss_mb: +(\d+)"]
    rows = []
    for path in logs:
        log = path.read_text(errors="replace")
        values = [int((re.findall(figure, log) or [0])[-1]) for figure in figures]
        rows.append([f"`{path.stem}`", *(f"{value:,}" for value in values), "passed" if "\nDone " in log else "failed"])
    return table(["Decoder", "Seconds", "Inputs", "Code edges reached", "MiB", "Result"], rows)


def table(titles, rows):
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in [titles, ["---"] * len(titles), *rows])


def plot(name, title, bars):
    """Writes a bar chart. Returns the Markdown that shows the chart."""
    scale = 400 / (max(value for _, value in bars) or 1)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="640" height="{50 + 22 * len(bars)}" font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="12" y="24" font-weight="bold">{title}</text>',
    ]
    for index, (label, value) in enumerate(bars):
        top, width = 40 + 22 * index, round(value * scale)
        lines.append(
            f'<text x="172" y="{top + 13}" text-anchor="end">{html.escape(label)}</text>'
            f'<rect x="180" y="{top}" width="{width}" height="16" fill="steelblue"/>'
            f'<text x="{186 + width}" y="{top + 13}">{value:,}</text>'
        )
    file = Path(f"docs/images/reliability-{name}.svg")
    file.write_text("\n".join([*lines, "</svg>\n"]))
    return f"\n\n![{title}](../images/{file.name})"


if __name__ == "__main__":
    main()
