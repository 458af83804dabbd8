"""The processes of one set-up, and the member lists that follow from their logs."""

import os
import selectors
import signal
import subprocess
import tempfile
from collections import defaultdict, namedtuple
from contextlib import contextmanager

from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.processes import cpu_seconds

POLL_SECONDS = 0.1
COMMAND_SECONDS_MAX = 30

# At `time`, the log of `observer` showed that `subject` is no longer up.
Down = namedtuple("Down", "time observer subject")


class NodeError(Exception):
    """The nodes do not run, so no further step is possible."""


class CommandError(Exception):
    """A command on a node failed, or did not have its effect."""


def finish_command(process):
    """Returns the output of a command that has succeeded."""
    output, _ = process.communicate(timeout=COMMAND_SECONDS_MAX)
    if process.returncode:
        raise CommandError(f"`{' '.join(map(str, process.args))}` failed: {output.strip()}")
    return output


class DetectorCluster(Cluster):
    """Nodes are numbers from 0. An event has the time at which its log line is read."""

    def __init__(self, setup_class, options, size, log_path, barrier=None):
        super().__init__(size)
        self.setup = setup_class(options, size, self.directory)
        self.log = self.enter_context(log_path.open("wb"))
        self.barrier = barrier
        self.nodes = range(size)
        if not self.setup.has_multicast:
            self.network.block("ip daddr 224.0.0.0/4")
        self.selector = selectors.DefaultSelector()
        self.processes = {}
        self.homes = {}
        self.ended_cpu_seconds = 0
        # Nodes whose end is expected.
        self.stopping = set()
        self.partial_lines = {}
        # The node for the name of each current process. Events about other names are ignored.
        self.names = {}
        # For each node, the other nodes that it shows as up.
        self.up = [set() for _ in self.nodes]
        self.begin_measurement()

    def begin_measurement(self):
        self.downs = []
        # For a kind of event and its subject: the time of the first such event at each observer.
        self.first_events = defaultdict(dict)
        # Longest time for which this process was late. A result that is not much larger is unreliable.
        self.lag = 0
        self.missing_before = self.missing()

    def start(self, node):
        # A new home has no saved state of an earlier start.
        self.homes[node] = tempfile.mkdtemp(dir=self.setup.disks[node])
        self.up[node] = set()
        self.resume(node)

    def resume(self, node):
        """Starts a node with the saved state of its last start."""
        self.names = {self.setup.name(other).encode(): other for other in self.nodes}
        home = self.homes[node]
        variables = dict(HOME=home, XDG_STATE_HOME=home, LC_ALL="C.UTF-8") | self.setup.nodes[node].environment
        *services, command = self.setup.commands(node)
        self.processes[node] = [self.spawn(service, node, variables) for service in services]
        process = self.spawn(command, node, variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.processes[node].append(process)
        self.partial_lines[node] = b""
        self.selector.register(process.stdout, selectors.EVENT_READ, node)

    def stop(self, nodes, number):
        """Sends a signal to the nodes, and waits until they have ended."""
        self.stopping.update(nodes)
        for node in nodes:
            self.send_signal(node, number)
        if not self.wait(COMMAND_SECONDS_MAX, lambda: not self.stopping):
            raise NodeError(f"the nodes {sorted(self.stopping)} do not end after {number.name}; see {self.log.name}")

    def move(self, node, new_address):
        """Gives a stopped node a new address, and with it a new name."""
        self.network.change_address(node, new_address)
        del self.names[self.setup.name(node).encode()]
        self.setup.nodes[node].host = self.setup.nodes[node].address = new_address
        for members in self.up:
            members.discard(node)

    def remove(self, node):
        self.ended_cpu_seconds += cpu_seconds(self.processes[node][-1])
        self.send_signal(node, signal.SIGKILL)
        self.stopping.discard(node)
        processes = self.processes.pop(node)
        for process in processes:
            process.wait()
        self.selector.unregister(processes[-1].stdout)
        processes[-1].stdout.close()

    def remove_all(self):
        for node in self.processes:
            self.send_signal(node, signal.SIGKILL)
        for node in list(self.processes):
            self.remove(node)

    def send_signal(self, node, number):
        for process in self.processes[node]:
            process.send_signal(number)

    @contextmanager
    def frozen(self, node):
        self.send_signal(node, signal.SIGSTOP)
        yield
        if node in self.processes:
            self.send_signal(node, signal.SIGCONT)

    @contextmanager
    def killed(self, node):
        self.remove(node)
        yield

    def start_command(self, node, command):
        """Starts a command on a node. Pass the result to `finish_command`."""
        return self.spawn(command, node, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run_command(self, node, command):
        return finish_command(self.start_command(node, command))

    def wait(self, seconds, is_done=lambda: False):
        """Reads the logs for at most this time. Returns whether the condition became true."""
        deadline = now() + seconds
        while not is_done():
            before = now()
            if before >= deadline:
                return False
            timeout = min(POLL_SECONDS, deadline - before)
            ready = self.selector.select(timeout)
            woken = now()
            for key, _ in ready:
                self.read(key.data, key.fd)
            self.lag = max(self.lag, max(0, woken - before - timeout) + now() - woken)
        return True

    def wait_for_other_setups(self):
        if self.barrier:
            self.barrier.wait(self)

    def read(self, node, descriptor):
        data = os.read(descriptor, 65536)
        if not data and node in self.stopping:
            self.remove(node)
            return
        if not data:
            raise NodeError(f"the node {self.setup.name(node)} has ended; see {self.log.name}")
        *lines, self.partial_lines[node] = (self.partial_lines[node] + data).split(b"\n")
        for line in lines:
            self.log.write(b"%.3f %s %s\n" % (now(), self.setup.name(node).encode(), line))
            if (match := self.setup.events.search(line)) and match["name"] in self.names:
                self.handle_event(node, self.setup.kinds[match["kind"]], self.names[match["name"]])

    def note(self, text):
        """Adds a line to the log."""
        self.log.write(b"%.3f %s\n" % (now(), text.encode()))
        self.log.flush()

    def handle_event(self, observer, kind, subject):
        if observer == subject:
            return
        self.first_events[kind, subject].setdefault(observer, now())
        if kind == "up":
            self.up[observer].add(subject)
        elif kind == "down" and subject in self.up[observer]:
            self.up[observer].remove(subject)
            self.downs.append(Down(now(), observer, subject))

    def missing(self):
        """Returns the number of pairs in which one node does not show the other as up."""
        return len(self.nodes) * (len(self.nodes) - 1) - sum(map(len, self.up))

    def wait_until_complete(self, seconds):
        return self.wait(seconds, lambda: self.missing() == 0)

    def observers(self, subject):
        """Returns the nodes that show the subject as up."""
        return [node for node in self.nodes if subject in self.up[node]]

    def cpu_seconds(self):
        """Returns the CPU time of all nodes, including those that have ended."""
        return self.ended_cpu_seconds + sum(cpu_seconds(processes[-1]) for processes in self.processes.values())
