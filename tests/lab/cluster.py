"""The base of the suites' clusters: it starts their processes, waits for them, and cleans up."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from pathlib import Path
from typing import IO, Any, Protocol

from tests.lab.clock import wait_for
from tests.lab.network import Network
from tests.lab.processes import end, spawn

Word = str | Path


class Build(Protocol):
    program: Path
    plugins: Path | None


class Cluster(ExitStack):
    """A temporary directory, and processes that end with this context.

    With `machines`, this process moves into a new network of that size. `output` receives what the processes print.
    """

    wait_seconds_max: float = 120
    poll_seconds = 0.05
    socket_table_entries = 0
    # The errors that `wait_until` takes for a program that isn't ready yet.
    tolerated: tuple[type[Exception], ...] = ()

    def __init__(self, machines: int = 0, output: IO | int | None = None, parent: str | None = None) -> None:
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        self.output = output
        self.spawned: list[subprocess.Popen] = []
        self.callback(self.end_all)
        if machines:
            self.network = Network(machines, socket_table_entries=self.socket_table_entries)

    def start_daemon(
        self, name: object, build: Build, config: str, *arguments: Word, under: Sequence[Word] = (), **options: Any
    ) -> subprocess.Popen:
        """Starts a daemon, with the saved state of the last one of that name.

        `under` is a command that runs it, such as valgrind. The other options are those of `spawn`.
        """
        home = self.home(name)
        file = self.write(self.config_file(name), config)
        command = [*under, build.program, "run", "--config", file, "--listen", self.api(name), *arguments]
        if build.plugins:
            command += ["--plugins", build.plugins]
        variables = dict(HOME=home, XDG_STATE_HOME=home) | options.pop("variables", {})
        return self.spawn(command, variables=variables, **options)

    def spawn(
        self, command: Sequence[Word], machine: int | None = None, variables: Mapping[str, Word] = {}, **options: Any
    ) -> subprocess.Popen:
        """Starts a process with more environment variables. The options are those of `Popen`."""
        options = dict(stdout=self.output, stderr=self.output, env={**os.environ, **variables}) | options
        with nullcontext() if machine is None else self.network.inside(machine):
            process = spawn(command, **options)
        # Forgetting a process that has ended closes its pipes.
        self.spawned = [it for it in self.spawned if it.returncode is None] + [process]
        return process

    def end_all(self) -> None:
        for process in self.spawned:
            end(process)

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        wait_for(what, condition, self.wait_seconds_max, self.poll_seconds, self.tolerated)

    def home(self, name: object) -> Path:
        return self.directory / str(name)

    def config_file(self, name: object) -> Path:
        # A daemon watches this file's directory, so sharing that would wake it for the others' files.
        return self.home(name) / "etc/cluster.toml"

    def api(self, name: object) -> str:
        return f"unix:{self.home(name)}/api.sock"

    def write(self, name: Word, text: str) -> Path:
        """Writes a file in the directory. It's private, because it may hold a secret."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o600)
        return path
