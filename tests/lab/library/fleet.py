"""One program on several machines, each of which prints how many instances it sees."""

import os
import re
import secrets
import subprocess
import sys

from tests.lab.clock import PATIENCE_SECONDS, wait_for
from tests.lab.network import Network, address
from tests.lab.processes import end, read_lines, spawn

LOG_LINES_SHOWN = 30


class Fleet:
    """Runs `program IP:PORT *arguments`. The group in `count_pattern` is the number of instances in its output."""

    def __init__(self, size, program, port, arguments, count_pattern):
        self.network = Network(size)
        self.program = program
        self.port = port
        self.arguments = arguments
        self.count_pattern = re.compile(count_pattern)
        self.environment = os.environ | {name: secrets.token_hex() for name in ("CLUSTER_SECRET", "RACTOR_COOKIE")}
        self.processes = {}
        self.lines = {}

    def __enter__(self):
        return self

    def __exit__(self, _kind, error, _traceback):
        if error:
            for machine, lines in self.lines.items():
                log = "".join(line for _, line in lines[-LOG_LINES_SHOWN:])
                print(f"--- {address(machine)}\n{log}", file=sys.stderr)
        for process in self.processes.values():
            end(process)

    def start(self, *machines):
        for machine in machines:
            command = [self.program, f"{address(machine)}:{self.port}", *self.arguments]
            with self.network.inside(machine):
                process = spawn(
                    command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
                )
            self.processes[machine] = process
            self.lines[machine] = read_lines(process)

    def stop(self, machine):
        self.processes[machine].terminate()
        status = self.processes[machine].wait(PATIENCE_SECONDS)
        assert status == 0, f"{address(machine)} exited with status {status}"

    def kill(self, machine):
        end(self.processes[machine])

    def counts(self, machine):
        """Returns each change in the number of instances that a machine sees, with its time."""
        changes = [(0, 0)]
        for at, line in self.lines[machine]:
            match = self.count_pattern.search(line)
            if match and int(match[1]) != changes[-1][1]:
                changes.append((at, int(match[1])))
        return changes

    def wait_for_cluster(self, machines, seconds=PATIENCE_SECONDS):
        """Waits until each of these machines counts as many instances as there are of them. Returns when the last did."""

        def agreed_at():
            latest = [self.counts(machine)[-1] for machine in machines]
            return all(count == len(machines) for _, count in latest) and max(at for at, _ in latest)

        return wait_for(f"a cluster of the machines {list(machines)}", agreed_at, seconds)
