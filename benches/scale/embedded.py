"""Applications that are nodes themselves: benches/src/bin/rust_node.rs and node.exs.

Each reads the members from the file in its argument, and prints a line once they're up. For each line `OPERATION CALLS`
that it reads, it then makes these calls, and prints the number of items.
"""

import subprocess
from pathlib import Path

from benches.scale.costs import Subject
from benches.scale.site import Shape, Site, write_list
from tests.lab.processes import cpu_seconds_of, end


class EmbeddedNode(Subject):
    """It only runs after the first `restart`, because a start is too slow to waste one."""

    def __init__(self, site: Site, shape: Shape, size: int) -> None:
        super().__init__(site, shape, size)
        self.file = self.directory / "list/nodes.json"
        self.ended_seconds = 0.0
        write_list(self.file, [shape.node(number) for number in range(size)])
        self.pids: list[int] = []

    def command(self) -> list[str | Path]:
        raise NotImplementedError

    def start(self) -> None:
        variables = dict(HOME=self.directory, LANG="C.UTF-8")
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process = self.spawn([*self.command(), self.file], variables=variables, **pipes)
        # The line has the IDs of its processes.
        self.pids = self.read_numbers()

    def restart(self) -> int:
        self.ended_seconds = self.cpu_seconds()
        if self.pids:
            end(self.process)
        self.start()
        return self.size

    def call(self, operation: str, calls: int) -> int:
        print(operation, calls, file=self.process.stdin, flush=True)
        (items,) = self.read_numbers()
        return items

    def read_numbers(self) -> list[int]:
        assert self.process.stdout
        line = self.process.stdout.readline()
        assert line, "the node has exited"
        return [int(word) for word in line.split()]

    def pid(self) -> int | None:
        return self.pids[0] if self.pids else None

    def cpu_seconds(self) -> float:
        return self.ended_seconds + sum(map(cpu_seconds_of, self.pids))


class RustNode(EmbeddedNode):
    def command(self) -> list[str | Path]:
        return [self.site.programs / "rust_node"]


class ElixirNode(EmbeddedNode):
    def command(self) -> list[str | Path]:
        # Busy waiting would count as CPU time.
        flags = "+sbwt none +sbwtdcpu none +sbwtdio none"
        script = Path(__file__).with_name("node.exs")
        name = f"{self.directory.name}@127.0.0.1"
        return ["elixir", "--erl", flags, "--name", name, "-pa", self.site.elixir_modules, script]
