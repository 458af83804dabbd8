"""Shared code of the tests of the files in dist/. `make test-dist` runs them as root, in their own namespaces."""

import json
import pathlib
import platform
import subprocess
import tempfile
import time
import unittest

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
NATIVE = platform.machine()
FOREIGN = {"x86_64": "aarch64", "aarch64": "x86_64"}[NATIVE]
# Programs without optimisation start slowly under emulation.
TIMEOUT_SECONDS = 180


def run(*command, **options):
    """Returns the output of a command that must succeed."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def up(*members_command, **options):
    """Returns the names of the other members that are up. Without a daemon, it returns None."""
    result = subprocess.run([*members_command, "--state=up", "--json"], capture_output=True, text=True, **options)
    if result.returncode != 0:
        return None
    answer = json.loads(result.stdout)
    return {member["name"] for member in answer["members"]} - {answer["self"]}


class Lab(unittest.TestCase):
    """Test with a temporary directory, and with processes that end with it."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)
        self.directory.chmod(0o755)
        self.logs = []

    def unpack(self, pattern):
        """Unpacks an archive of dist/, and returns its directory."""
        archives = list(REPOSITORY.glob(f"dist/{pattern}.tar.gz"))
        self.assertEqual(
            len(archives), 1, f"dist/ must contain one {pattern}.tar.gz; run make dist for both values of ARCH"
        )
        run("tar", "--extract", "--file", archives[0], cwd=self.directory)
        return self.directory / archives[0].name.removesuffix(".tar.gz")

    def start(self, name, *command, **options):
        """Starts a process, and returns the file with its output."""
        log = self.directory / f"{name}.log"
        with log.open("w") as file:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.logs.append((process, log))
        return log

    def wait_for(self, expected, observe):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (observed := observe()) != expected:
            if time.monotonic() > deadline or any(process.poll() is not None for process, _ in self.logs):
                logs = "".join(f"\n--- {log.name}\n{log.read_text()[-2000:]}" for _, log in self.logs)
                self.fail(f"expected {expected}, but observed {observed}{logs}")
            time.sleep(0.2)
