"""The programs of a cluster: how a node starts, what its log lines mean, and the commands that change it.

`events` is a pattern for log lines. `kinds` translates its group `kind` to "up", "down", "updated" or "nodedown".
`commands` returns the processes of a node. The last one is measured, and its output is the log.
"""

import base64
import json
import os
import re
from dataclasses import dataclass, field

from tests.lab import DETECTOR_PORT
from tests.lab.clients import explain, request
from tests.lab.network import address

# Serf joins through the first nodes, so no fault affects them.
SEEDS = 3
NAME_PATTERN = rb"(?P<name>n\d+@\S+)"
APPLICATION_PORT = 9000


@dataclass
class Node:
    """The settings in which the nodes of a set-up can differ."""

    # The part of the name after `@`.
    host: str
    # The address at which the other nodes reach the node.
    address: str
    # Behind NAT: the port of the machine for each port of the program.
    published_ports: dict[int, int] = field(default_factory=dict)
    attribute: str | None = None
    environment: dict[str, str] = field(default_factory=dict)


class Setup:
    has_multicast = True
    can_drain = False
    # Number of deaths of each kind.
    deaths = 5

    def __init__(self, options, size, directory):
        self.options = options
        self.size = size
        # Daemons watch their files' directories. In a shared one, each start would wake all the other "machines".
        self.disks = [directory / str(node) for node in range(size)]
        for disk in self.disks:
            disk.mkdir()
        self.secret = base64.b64encode(os.urandom(32)).decode()
        self.nodes = [Node(host=address(node), address=address(node)) for node in range(size)]
        # Addresses without a machine, which are added to the list of nodes or seeds.
        self.absent_hosts = []
        # The remaining settings have no counterpart in Serf.
        self.detector_options = list(options.detector_option)
        self.advertises_ports = False
        self.checks_application = False
        self.holds_connections = False

    def name(self, node):
        return f"n{node}@{self.nodes[node].host}"


class Daemon(Setup):
    """`cluster-host` with one topology."""

    can_drain = True
    ports = (DETECTOR_PORT,)
    events = re.compile(rb"\bnode (?P<kind>up|down|left|updated) .*?\bnode=" + NAME_PATTERN)
    kinds = {b"up": "up", b"down": "down", b"left": "down", b"updated": "updated"}
    connect = '"none"'

    def commands(self, node):
        config = self.disks[node] / "cluster.toml"
        config.write_text(self.config(node))
        run = [self.options.program, "run", "--config", config, "--plugins", self.options.plugins]
        # `node updated` has the level debug.
        return [
            [*run, "--listen", self.api(node), "--log-level", "info,libcluster_engine::controller::event_log=debug"]
        ]

    def config(self, node):
        settings = self.nodes[node]
        lines = ['cluster = "bench"', f'secret = "{self.secret}"', "[node]", f'name = "{self.name(node)}"']
        if settings.attribute:
            lines.append(f'attributes.text = "{settings.attribute}"')
        if self.checks_application:
            lines.append(f'check.tcp = "127.0.0.1:{APPLICATION_PORT}"')
        if not self.options.without_detector:
            lines += ["[failure_detector]", *self.detector_options]
            if self.advertises_ports:
                lines.append(f'advertise = "{settings.address}:{settings.published_ports[DETECTOR_PORT]}"')
        # With this `dead_after`, only the failure detector can report a node during a case.
        held = f'{{ tcp = {{ port = {APPLICATION_PORT}, hold = true, dead_after = "60s" }} }}'
        connect = held if self.holds_connections else self.connect
        lines += ["[topologies.bench]", f"connect = {connect}"]
        if self.options.without_detector:
            lines.append("failure_detector = false")
        lines += self.discovery(node)
        return "\n".join(lines) + "\n"

    def discovery(self, node):
        """Returns the lines that tell the topology how to find the other nodes."""
        return [f'strategy = "{self.strategy}"', "[topologies.bench.config]", *self.strategy_options(node)]

    def api(self, node):
        return f"unix:{self.disks[node]}/api.sock"

    def client(self, node, *arguments):
        return [self.options.program, *arguments, "--api", self.api(node)]

    def set_attribute(self, node, assignment):
        return self.client(node, "attributes", assignment)

    def list_members(self, node):
        return self.client(node, "members", "--json")

    def liveness(self, observer, subject):
        """Returns the result of the failure detector as `explain` shows it, or None."""
        return explain(self.api(observer), self.name(subject)).get("failure_detector")

    def datagrams(self, node, result):
        """Returns a counter of the failure detector."""
        pattern = rf'^cluster_failure_detector_datagrams_total{{result="{result}"}} (\d+)'
        return int(re.search(pattern, request(self.api(node), "/metrics").decode(), re.MULTILINE)[1])


class Gossip(Daemon):
    """Gossip by multicast."""

    strategy = "authenticated_gossip"

    def __init__(self, options, size, directory, timeout=None):
        super().__init__(options, size, directory)
        if timeout:
            self.detector_options.append(f'timeout = "{timeout}"')

    def strategy_options(self, _node):
        return self.options.gossip_option


class FixedList(Daemon):
    """A list of all nodes. The strategy sends nothing, so all packets are those of the failure detector."""

    strategy = "epmd"

    def strategy_options(self, _node):
        names = [*map(self.name, range(self.size)), *(f"absent@{host}" for host in self.absent_hosts)]
        return [f"hosts = {json.dumps(names)}"]


class Seed(Daemon):
    """One seed, in a network without multicast. Seeds need the failure detector, and only its port."""

    has_multicast = False

    def discovery(self, _node):
        return [f"seeds = {json.dumps([address(0), *self.absent_hosts])}"]


CASE_SETUPS = {"gossip": Gossip, "list": FixedList, "seed": Seed}
