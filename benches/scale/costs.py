"""Measures what an operation costs the processes that carry it out."""

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from benches.scale.site import Shape, Site
from tests.lab.clock import now, wait_for
from tests.lab.cluster import Cluster

GROWTH_MAX = 2
ROUNDS = 3
# Other load on the machine can only add to a cost, so a result that misses the goal gets more rounds.
ROUNDS_MAX = 6
# A round repeats its operation for this long, so that the cost of waking up doesn't dominate.
ROUND_SECONDS = 0.05
# An operation that takes longer is steady enough without a second round, and fills no cache.
SLOW_SECONDS = 0.4
# Work in the background, such as saving, is over once a process uses less than 2 % of a core for this long.
REST_SECONDS = 0.02
# More than a processor's caches hold.
FLUSH_BYTES = 256 << 20


class Subject(Cluster):
    """A program with `size` members, which ends with this context."""

    def __init__(self, site: Site, shape: Shape, size: int) -> None:
        super().__init__()
        self.site = site
        self.shape = shape
        self.size = size

    def pid(self) -> int | None:
        """Returns the process whose memory counts, if it runs."""
        raise NotImplementedError

    def cpu_seconds(self) -> float:
        """Returns the CPU time of all of its processes so far, including those that have ended."""
        raise NotImplementedError

    def reset(self) -> None:
        """Undoes what an operation has set up."""

    def wait_for_rest(self) -> None:
        def is_resting() -> bool:
            before = self.cpu_seconds()
            time.sleep(REST_SECONDS)
            return self.cpu_seconds() - before < REST_SECONDS * 0.02

        wait_for("the background work to end", is_resting, poll_seconds=0)


@dataclass(frozen=True)
class Operation:
    label: str
    # What it may cost in proportion to: a call, a byte that it returns, or a member.
    item: str
    # Carries it out, and returns the number of items.
    run: Callable[[Any], int]
    # How many times one `run` carries it out.
    calls: int = 1
    # Whether a round is a single call with cold caches. That's for an operation that does little but read memory: a loop
    # would keep 5,000 members in the processor's caches, which 50,000 don't fit in.
    is_cold: bool = False


@dataclass(frozen=True)
class Cost:
    seconds: float
    seconds_per_item: float
    # How far the resident memory rose above its level before the round.
    mib: float


def measure(operation: Operation, subjects: Sequence[Subject]) -> list[Cost]:
    """Returns the lowest cost for each subject. They take turns, so that other load on the machine affects them all."""
    rounds: list[list[Cost]] = [[] for _ in subjects]
    for number in range(ROUNDS_MAX):
        if number >= ROUNDS and growth([summary(costs) for costs in rounds]) <= GROWTH_MAX:
            break
        for subject, costs in zip(subjects, rounds):
            if not costs or costs[-1].seconds < SLOW_SECONDS or number >= ROUNDS:
                costs.append(one_round(operation, subject))

    for subject in subjects:
        subject.reset()
    return [summary(costs) for costs in rounds]


def growth(costs: Sequence[Cost]) -> float:
    """Returns the factor by which the cost per item grows between the last two sizes."""
    return costs[-1].seconds_per_item / costs[-2].seconds_per_item


def summary(rounds: list[Cost]) -> Cost:
    cheapest = min(rounds, key=lambda cost: cost.seconds_per_item)
    return replace(cheapest, mib=max(cost.mib for cost in rounds))


def one_round(operation: Operation, subject: Subject) -> Cost:
    subject.wait_for_rest()
    if operation.is_cold:
        (b"x" * FLUSH_BYTES).find(b"y")
    pid = subject.pid()
    if pid:
        # This resets the peak. See proc_pid_clear_refs(5).
        Path(f"/proc/{pid}/clear_refs").write_text("5")
    mib_before = peak_mib(pid)
    seconds_before = subject.cpu_seconds()

    end = now() + ROUND_SECONDS
    items = [operation.run(subject)]
    while now() < end and not operation.is_cold:
        items.append(operation.run(subject))
    subject.wait_for_rest()

    seconds = subject.cpu_seconds() - seconds_before
    is_same_process = subject.pid() == pid
    mib = peak_mib(subject.pid()) - (mib_before if is_same_process else 0)
    return Cost(seconds / len(items) / operation.calls, seconds / sum(items), max(mib, 0))


def peak_mib(pid: int | None) -> float:
    if pid is None:
        return 0
    (kib,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kib) / 1024
