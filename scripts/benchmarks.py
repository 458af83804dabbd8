#!/usr/bin/env -S python3 -B
"""Runs the benchmarks that `make bench` has built, one at a time, and writes their tables into two pages.

The pages change only if all benchmarks have run, so they never mix two runs. The tables are also in target/bench/.
The pages leave out the goals, and the ratios that they are judged by.
With names of benchmarks as arguments, only these run. The exit code is 1 if a benchmark fails or misses a goal.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from generated import fill, output, versions

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target"))
RESULTS = TARGET / "bench"
PAGES = [Path("docs/reference/benchmarks.md"), Path("benches/README.md")]
PYTHON = [sys.executable, "-B", "-m"]
PROGRAM = ["--program", TARGET / "release/cluster-host-bare"]
BUNDLE = TARGET / "release/cluster-host"
# These labs need OTP 29. The other benchmarks use the Erlang on the PATH.
WITH_NEW_OTP = ["env", f"PATH={(ROOT / TARGET / 'real/beam/bin')}:{os.environ['PATH']}"]
PODS = [*PROGRAM, "--plugins", "plugins", "--bundle", BUNDLE, "--directory", RESULTS / "pods"]
POWER_LOSS = "power_loss_ends_ten_times_sooner_than_with_a_service"
DETECTOR_RUNS = [
    "--nodes 50 --setups gossip list serf --steps timing accuracy join beam",
    "--nodes 100 --setups seed serf --steps rest hole changes",
]
# What only serves to judge a goal: whole columns, and marks or ratios inside a cell.
GOAL_COLUMNS = {"Goal", "Ratio", "Ratio to no load", "Worse"}
GOAL_MARKS = re.compile(r" \*\*MISSED\*\*| \(goal: [^)]*\)| \((under |over )?\d+\.\d+\)")
# The commands of each benchmark. The last command prints the tables.
BENCHMARKS = {
    "newcomer": [["scripts/isolated.sh", *PYTHON, "benches.newcomer", "--program", BUNDLE]],
    "scale": [[*WITH_NEW_OTP, *PYTHON, "benches.scale", *PROGRAM, "--programs", TARGET / "release"]],
    "machines": [[*PYTHON, "benches.machines", *PROGRAM]],
    "proxies": [[*PYTHON, "benches.proxies", *PROGRAM]],
    "library": [[*PYTHON, "benches.library", "--programs", TARGET / "library/debug"]],
    "overload": [[*PYTHON, "benches.overload", *PROGRAM, "--jobs", "2"]],
    "deploys": [[*WITH_NEW_OTP, *PYTHON, "benches.deploys", "--program", BUNDLE, "--logs", RESULTS / "deploys"]],
    "pods": [[*WITH_NEW_OTP, "scripts/isolated.sh", *PYTHON, "tests.lab.pods", *PODS, POWER_LOSS]],
    "tuning": [[*PYTHON, "benches.detector", "--steps", "curve", "tuned", "--results", RESULTS / "tuning.jsonl"]],
    "detector": [[*PYTHON, "benches.detector", *options.split()] for options in DETECTOR_RUNS],
}


def main():
    os.chdir(ROOT)
    names = sys.argv[1:] or BENCHMARKS
    if unknown := set(names) - set(BENCHMARKS):
        return f"error: there is no benchmark {min(unknown)}; use: {' '.join(BENCHMARKS)}"
    RESULTS.mkdir(parents=True, exist_ok=True)
    # Otherwise, a small ARP table, a missing tool or a missing permission would only show after an hour.
    checked = [command for name in ("overload", "detector") if name in names for command in BENCHMARKS[name]]
    if any(subprocess.run([*command, "--check"]).returncode for command in checked):
        return 1
    if "detector" in names:
        (RESULTS / "failure-detection.jsonl").unlink(missing_ok=True)
    is_complete = set(names) == set(BENCHMARKS)
    sections = {"conditions": conditions()} if is_complete else {}
    sections |= {name: run(name) for name in names}
    if failed := [name for name in names if sections[name] is None]:
        return f"error: these benchmarks failed, so the pages are unchanged: {' '.join(failed)}"
    if is_complete:
        publish(sections)
    missed = [name for name in names if "**MISSED**" in sections[name]]
    return f"goals missed in: {' '.join(missed)}" if missed else 0


def run(name):
    """Returns the tables of a benchmark, or None if it failed."""
    print(f"\n## {name}\n", flush=True)
    began = time.monotonic()
    processes = [subprocess.run(command, stdout=subprocess.PIPE, text=True) for command in BENCHMARKS[name]]
    tables = processes[-1].stdout.strip()
    print(tables, f"{name} took {(time.monotonic() - began) / 60:.0f} minutes.", sep="\n\n", flush=True)
    (RESULTS / f"{name}.md").write_text(tables + "\n")
    return None if any(process.returncode for process in processes) else tables


def publish(sections: dict[str, str]) -> None:
    tables = {name: without_goals(text) for name, text in sections.items()}
    # The manual only has the first shape.
    tables["machines"], _, tables["larger_machines"] = tables["machines"].partition("\n\n")
    for page in PAGES:
        fill(page, tables)
    shutil.copy(RESULTS / "failure-detection.svg", "docs/images")


def without_goals(text: str) -> str:
    """Returns a benchmark's output with only its measured figures."""
    parts = text.split("\n\n")
    return "\n\n".join(table_without_goals(part) if part.startswith("|") else part for part in parts)


def table_without_goals(text: str) -> str:
    lines = GOAL_MARKS.sub("", text).splitlines()
    header, _, *rows = [[cell.strip() for cell in line[1:-1].split("|")] for line in lines]
    kept = [index for index, title in enumerate(header) if title not in GOAL_COLUMNS]
    header, *rows = [[row[index] for index in kept] for row in (header, *rows)]

    lines = ["| " + " | ".join(row) + " |" for row in (header, *rows) if any(row[1:])]
    lines.insert(1, "|" + "---|" * len(header))
    return "\n".join(lines)


def conditions():
    commands = {
        # The package of Serf 0.9.4 contains a program that prints 0.8.2.
        "Serf": ["sh", "-c", "dpkg-query --show serf || serf version"],
        "memberlist": ["dpkg-query", "--show", "golang-github-hashicorp-memberlist-dev"],
        "Consul": ["consul", "version"],
        "HAProxy": ["haproxy", "-v"],
        "Elixir": ["elixir", "--short-version"],
        "OTP": ["erl", "-noshell", "-eval", "io:put_chars(erlang:system_info(otp_release)), halt()."],
    }
    programs = [name + " " + re.search(r"[\d.]+", output(*command))[0] for name, command in commands.items()]
    processor = re.search(r"Model name:\s*(.*)", output("env", "LC_ALL=C", "lscpu"))[1]
    return f"{versions()}\nProcessor: {processor}. Other programs: {', '.join(programs)}."


if __name__ == "__main__":
    sys.exit(main())
