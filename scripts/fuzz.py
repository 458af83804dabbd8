#!/usr/bin/env python3
"""Fuzzes the decoders with libFuzzer, and writes the results to target/reliability/fuzz.json.

FUZZ_TARGETS  names of directories in tests/fuzz/corpus, separated by spaces; default: all
FUZZ_SECONDS  time for each target; default: 20
FUZZ_INPUT    file to decode once, instead of fuzzing

A target fails if an input causes a panic, needs more than 10 ms of CPU time, or exceeds the memory limit.
Inputs that reach new code are saved in target/fuzz/corpus, and the next run continues with them.
"""

import json
import os
import re
import resource
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SEEDS = Path("tests/fuzz/corpus")
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target"))
BUILD = TARGET / "fuzz"
INPUT_BYTES_MAX = 8192
MEMORY_MIB_MAX = 512
# Ends an input that never returns. The program checks the CPU time of all other inputs.
HANG_SECONDS_MAX = 10


def main():
    os.chdir(ROOT)
    known = sorted(path.name for path in SEEDS.iterdir())
    targets = os.environ.get("FUZZ_TARGETS", "").split() or known
    if not set(targets) <= set(known):
        return f"error: FUZZ_TARGETS has an unknown target; use: {' '.join(known)}"
    seconds = os.environ.get("FUZZ_SECONDS", "20")
    if not seconds.isdecimal() or int(seconds) == 0:
        return "error: FUZZ_SECONDS is not valid; use a positive integer"
    if not build():
        print(f"FAILED build\n0 passed, {len(targets)} failed")
        return 1
    results = [fuzz(target, seconds) for target in targets]
    report = TARGET / "reliability/fuzz.json"
    report.parent.mkdir(exist_ok=True)
    report.write_text(json.dumps(results, indent=2) + "\n")
    failed = sum(not result["passed"] for result in results)
    print(f"{len(results) - failed} passed, {failed} failed")
    return 1 if failed else 0


def build():
    command = [os.environ.get("CARGO", "cargo"), "build", "--profile=fuzz", "--package=fuzz", "--features=libfuzzer"]
    environment = os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(ROOT / "tests/fuzz/instrument.sh")}
    return subprocess.run(command, env=environment).returncode == 0


def fuzz(target, seconds):
    """Runs one target. Prints and returns the result."""
    corpus, failures = BUILD / "corpus" / target, BUILD / "failures" / target
    for directory in corpus, failures:
        directory.mkdir(parents=True, exist_ok=True)
    given_input = os.environ.get("FUZZ_INPUT")
    inputs = [given_input] if given_input else [corpus, SEEDS / target]
    start = time.monotonic()
    passed, log = run_libfuzzer(target, [f"-max_total_time={seconds}", f"-artifact_prefix={failures}/", *inputs])
    result = {
        "target": target,
        "seconds": round(time.monotonic() - start),
        "executions": int(last_match(r"stat::number_of_executed_units: +(\d+)", log) or 0),
        "edges": int(last_match(r" cov: (\d+)", log) or 0),
        "memory_mib": int(last_match(r"stat::peak_rss_mb: +(\d+)", log) or 0),
        "passed": passed,
    }
    figures = "{target}: {executions} executions in {seconds} s, {edges} edges, {memory_mib} MiB".format(**result)
    if passed:
        print(f"ok     {figures}", flush=True)
    else:
        print(re.sub(r"(?m)^(#\d|INFO:|WARNING: Failed to find|stat::|\s+NEW_FUNC).*\n", "", log))
        failure = given_input or last_match(r"Test unit written to (.*)", log)
        argument = f"FUZZ_INPUT={shlex.quote(failure)}" if failure else f"FUZZ_SECONDS={seconds}"
        print(f"FAILED {figures}\nrepeat with: make fuzz FUZZ_TARGETS={target} {argument}", flush=True)
    return result


def run_libfuzzer(target, arguments):
    """Returns whether the target passed, and the log."""
    options = [f"-max_len={INPUT_BYTES_MAX}", f"-timeout={HANG_SECONDS_MAX}", "-print_final_stats=1"]
    # The target `state` writes files for each input, which is faster in memory.
    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None) as temporary:
        process = subprocess.run(
            [BUILD / "fuzz", *options, *arguments],
            env=os.environ | {"FUZZ_TARGET": target, "TMPDIR": temporary},
            stderr=subprocess.PIPE,
            errors="replace",
            preexec_fn=limit_memory,
        )
    return process.returncode == 0, process.stderr


def limit_memory():
    """Limits all allocations. Without a sanitizer, the limit of libFuzzer misses memory that is never written."""
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_MIB_MAX << 20, MEMORY_MIB_MAX << 20))


def last_match(pattern, log):
    matches = re.findall(pattern, log)
    return matches[-1] if matches else None


if __name__ == "__main__":
    sys.exit(main())
