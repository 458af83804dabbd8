"""Starting, measuring and ending processes."""

import ctypes
import multiprocessing
import os
import re
import resource
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import now

PR_SET_PDEATHSIG = 1
CLONE_NEWNS = 0x20000

libc = ctypes.CDLL(None, use_errno=True)


def become_root():
    """Starts this suite again in a user namespace, unless it's root already. Either way, `ip` and `nft` are on the PATH."""
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if os.geteuid() != 0:
        os.execvp("unshare", ["unshare", "--user", "--map-root-user", "--", *sys.orig_argv])


def isolate() -> None:
    """Starts this suite again in namespaces with only a loopback interface, unless it has done so already."""
    if "LAB_IS_ISOLATED" not in os.environ:
        os.environ["LAB_IS_ISOLATED"] = "1"
        os.execv(ROOT / "scripts/isolated.sh", ["isolated.sh", *sys.orig_argv])


def raise_file_limit() -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))


def enter_mount_namespace():
    """Hides this process's later mounts from the rest of the machine."""
    if libc.unshare(CLONE_NEWNS):
        raise OSError(ctypes.get_errno(), "cannot create a mount namespace")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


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


def spawn(command, **options):
    # Linux shares busy cores between sessions. In one session, all nodes together would have the share of one
    # program.
    options.setdefault("stdin", subprocess.DEVNULL)
    return subprocess.Popen(command, start_new_session=True, preexec_fn=end_with_parent, **options)


def in_parallel(function: Callable, jobs: Sequence[tuple]) -> list:
    """Calls a function with each job's arguments, each in its own process, which can thus enter its own network."""
    # With any other start method, the workers wouldn't find the functions of a package's __main__.
    with multiprocessing.get_context("fork").Pool(len(jobs) or 1, maxtasksperchild=1) as pool:
        return pool.starmap(run_job, [(function, job) for job in jobs], chunksize=1)


def run_job(function: Callable, arguments: tuple) -> object:
    # This can't be the pool's initializer: an idle worker would be killed with the queue's lock, and hang the pool.
    end_with_parent()
    return function(*arguments)


def end_with_parent():
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def end(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def read_lines(process):
    """Returns a list that receives each line of a process, with its time."""
    lines = []

    def read():
        for line in process.stdout:
            lines.append((now(), line))

    threading.Thread(target=read, daemon=True).start()
    return lines


def cpu_seconds(process):
    """Reads the clock of a child process. It ends with `wait` or `poll`."""
    return cpu_seconds_of(process.pid) if process.returncode is None else 0


def cpu_seconds_of(pid: int) -> float:
    """Reads the clock of a process, as clock_getcpuclockid(3) computes it on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


def memory_of(processes):
    """Returns the total memory of processes.

    The proportional figure splits each shared page among its users. The unreclaimable one is what the kernel can't
    free without swap. Both include each sealed copy of a plugin in full, although only a part of it is mapped.
    """
    proportional_kib = unreclaimable_kib = 0
    copies = {}
    for process in processes:
        directory = Path(f"/proc/{process.pid}")
        rollup = (directory / "smaps_rollup").read_text()
        kib = {name: int(value) for name, value in re.findall(r"^(\w+): +(\d+)", rollup, re.MULTILINE)}
        for descriptor in (directory / "fd").iterdir():
            # A socket may be closed in the meantime.
            with suppress(FileNotFoundError):
                if "memfd:" in os.readlink(descriptor):
                    status = descriptor.stat()
                    copies[status.st_ino] = status.st_size / 1024
        proportional_kib += kib["Pss"] - kib["Pss_Shmem"]
        unreclaimable_kib += kib["Anonymous"]
    proportional_kib += sum(copies.values())
    unreclaimable_kib += sum(copies.values())
    return dict(proportional_mib=proportional_kib / 1024, unreclaimable_mib=unreclaimable_kib / 1024)
