#!/usr/bin/env python3
"""Runs the steps of a test set, keeps their outputs apart, and ends with one summary.

    scripts/checks.py STEP...

A step is a target of the Makefile, such as `clippy`, or one of these:

    tests            the Rust tests without #[ignore], and the documentation tests
    tests:test-all   the Rust tests with #[ignore = "make test-all"]
    tests:soak       the Rust tests with #[ignore = "make soak"]
    tests:faults     the Rust tests with #[ignore = "make faults"]

One `cargo test --no-run` builds all tests and examples. Then several test binaries run at the same time. The complete
output of each step is in target/checks/. The last lines are the names of the failed tests and `N passed, M failed`.
"""

import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

CARGO = os.environ.get("CARGO", "cargo")
OUTPUTS = Path(os.environ.get("CARGO_TARGET_DIR", "target")).absolute() / "checks"
# Most tests wait for processes and networks, so more binaries run than there are cores.
CONCURRENT_BINARIES = 3
STEP_SECONDS_MAX = 1800
SHOWN_LINES_MAX = 60
RANDOM_OPTIONS = " ".join(f"{name}={value}" for name, value in os.environ.items() if name.startswith(("PROPTEST_", "SIM_")))

RESULT = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed", re.MULTILINE)
IGNORED = re.compile(r"^test (\S+) \.\.\. ignored, .*make (\S+)$", re.MULTILINE)
FAILURE = re.compile(r"^---- (.+?)(?: stdout)? ----\n(.*?)(?=^---- |^failures:$)", re.MULTILINE | re.DOTALL)


@dataclass
class Outcome:
    """Number of passed tests, and the output of each failed test by its name."""

    passed: int = 0
    failures: dict[str, str] = field(default_factory=dict)


@dataclass
class Binary:
    """A test binary as Cargo built it."""

    package: str
    name: str
    selector: str
    path: str
    directory: Path

    def environment(self) -> dict[str, str]:
        return {**os.environ, "CARGO_MANIFEST_DIR": str(self.directory), "CARGO_PKG_NAME": self.package}

    def output(self, *arguments: str) -> str:
        command = [self.path, *arguments]
        return subprocess.run(
            command, cwd=self.directory, env=self.environment(), capture_output=True, text=True, check=True
        ).stdout

    def marked(self, mark: str) -> list[str]:
        """Returns the tests with `#[ignore = "make MARK"]`. Only the output of a run contains the reasons, and ignored
        tests do not run when their names are given."""
        lines = self.output("--list", "--ignored").splitlines()
        names = [line.removesuffix(": test") for line in lines if line.endswith(": test")]
        # One call for each name, because test binaries with their own harness accept only one.
        output = "".join(self.output("--exact", name) for name in names)
        return [name for name, reason in IGNORED.findall(output) if reason == mark]

    def run(self, mark: str, tests: list[str]) -> Outcome:
        """Runs the marked tests with these names, or all tests without a mark."""
        # Marked tests load the machine, or wait for each other's Cargo. So they run one after the other.
        # Fault tests only wait.
        threads = [] if mark == "faults" else ["--test-threads=1"]
        options = ["--ignored", *threads, "--exact", *tests] if tests else []
        repeat = f"{RANDOM_OPTIONS} {CARGO} test {self.selector} -- {'--ignored ' if tests else ''}--exact"
        return run(self.name, [self.path, *options], repeat, self.directory, self.environment())


def run(name: str, command: list[str], repeat: str, directory: Path, environment: dict[str, str]) -> Outcome:
    """Runs a command with its output in a file, and reads the results of Rust tests from there. A command that prints
    no such results counts as one test."""
    file = OUTPUTS / f"{name.replace(' ', '-')}.log"
    began = time.monotonic()
    with file.open("wb") as output:
        try:
            code = subprocess.run(
                command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                timeout=STEP_SECONDS_MAX, check=False,
            ).returncode  # fmt: skip
        except subprocess.TimeoutExpired:
            code = f"none, stopped after {STEP_SECONDS_MAX} s"
    text = file.read_text(errors="replace")
    results = RESULT.findall(text)
    outcome = Outcome(sum(int(passed) for passed, _ in results))
    for test, output in FAILURE.findall(text):
        selection = "" if command[0] == "make" else test
        outcome.failures[f"{name}: {test}"] = f"{output.strip()}\n\nrepeat: {repeat} {selection}"
    if code != 0 and not outcome.failures:
        outcome.failures[name] = f"{text.strip()}\n\nexit code: {code}\nrepeat: {repeat}"
    if code == 0 and not results:
        outcome.passed = 1
    state = f"{len(outcome.failures)} FAILED" if outcome.failures else "ok"
    print(f"  {name:34} {time.monotonic() - began:6.1f} s {outcome.passed:5} passed  {state}", flush=True)
    return outcome


def build() -> list[Binary]:
    """Builds all tests and examples. Returns the test binaries, the largest first, because it runs longest."""
    command = [CARGO, "test", "--no-run", "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
    binaries = []
    for message in map(json.loads, built.stdout.splitlines()):
        if message["reason"] != "compiler-artifact" or not message["profile"]["test"] or not message["executable"]:
            continue
        directory, target = Path(message["manifest_path"]).parent, message["target"]
        # `path+file:///DIRECTORY#VERSION`, or `path+file:///DIRECTORY#PACKAGE@VERSION` if the names differ.
        package, at, _ = message["package_id"].partition("#")[2].partition("@")
        package = package if at else directory.name
        kind = target["kind"][0]
        is_library = kind not in ("bin", "test", "example")
        name = package if is_library else f"{package} {target['name']}"
        selector = "--lib" if is_library else f"--{kind} {target['name']}"
        binaries.append(Binary(package, name, selector, message["executable"], directory))
    return sorted(binaries, key=lambda binary: -os.path.getsize(binary.path))


def rust_tests(mark: str) -> list[Outcome]:
    """Runs the Rust tests with a mark, or all without one."""
    try:
        binaries = build()
    except subprocess.CalledProcessError:
        return [Outcome(failures={"build": "The errors of the compiler are above."})]
    with ThreadPoolExecutor(CONCURRENT_BINARIES) as pool:
        selected = [(binary, binary.marked(mark) if mark else []) for binary in binaries]
        jobs = [pool.submit(binary.run, mark, tests) for binary, tests in selected if tests or not mark]
        if not mark:
            command = [CARGO, "test", "--doc", "--no-fail-fast"]
            jobs.append(pool.submit(run, "documentation", command, " ".join(command), Path(), dict(os.environ)))
        return [job.result() for job in jobs]


def main() -> int:
    os.chdir(Path(__file__).resolve().parent.parent)
    OUTPUTS.mkdir(parents=True, exist_ok=True)
    outcomes = []
    for step in sys.argv[1:]:
        kind, _, mark = step.partition(":")
        if kind == "tests":
            outcomes += rust_tests(mark)
        else:
            outcomes.append(run(step, ["make", step], f"{RANDOM_OPTIONS} make {step}", Path(), dict(os.environ)))
    failures = {name: text for outcome in outcomes for name, text in outcome.failures.items()}
    for name, text in failures.items():
        print(f"\n==== {name}", *text.splitlines()[-SHOWN_LINES_MAX:], sep="\n")
    if failures:
        print(f"\nComplete outputs are in {OUTPUTS}. Failed:", *failures, sep="\n  ")
    print(f"\n{sum(outcome.passed for outcome in outcomes)} passed, {len(failures)} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
