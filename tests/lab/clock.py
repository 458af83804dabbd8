"""Waiting for conditions, and repeating checks."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

# Generous, because the lab has to pass on a busy machine. Only a failing scenario waits this long.
PATIENCE_SECONDS = 150

now = time.monotonic


def wait_for(what, condition, seconds=PATIENCE_SECONDS, poll_seconds=0.2, tolerated=()):
    """Returns the first true result of `condition`. The `tolerated` errors count as false."""
    deadline = now() + seconds
    last_error = None
    while True:
        try:
            if result := condition():
                return result
        except tolerated as error:
            last_error = error
        if now() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}") from last_error
        time.sleep(poll_seconds)


def holds(what, condition, seconds):
    """Checks that a condition stays true. It's the only way to show that something doesn't happen."""
    deadline = now() + seconds
    while now() < deadline:
        assert condition(), f"expected for {seconds} s: {what}"
        time.sleep(0.2)


@contextmanager
def repeating(function, seconds):
    has_ended = threading.Event()

    def repeat():
        while not has_ended.wait(seconds):
            function()

    with ThreadPoolExecutor(1) as pool:
        repetitions = pool.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
        repetitions.result()
