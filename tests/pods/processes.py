"""Running commands, and waiting for conditions."""

import subprocess
import time

# Generous, because the lab has to pass on a busy machine. Only a failing scenario waits this long.
PATIENCE_SECONDS = 150


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    result = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    if result.returncode != 0:
        raise RuntimeError(f"{' '.join(result.args)[:200]} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def start(log, *command, **options):
    """Starts a command, and appends its output to a file.

    Where Linux shares CPU time by session, a session of its own keeps one busy process from starving the others, as
    a container's cgroup would.
    """
    options.update(stdin=subprocess.DEVNULL, start_new_session=True)
    with open(log, "a") as output:
        return subprocess.Popen([str(word) for word in command], stdout=output, stderr=output, **options)


def wait_for(what, condition, seconds=PATIENCE_SECONDS):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.2)
    return result


def holds(what, condition, seconds):
    """Checks that a condition stays true. It's the only way to show that something doesn't happen."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert condition(), f"expected for {seconds} s: {what}"
        time.sleep(0.2)
