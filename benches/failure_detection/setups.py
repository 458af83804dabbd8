"""The measured programs: how a node starts, what its log lines mean, and the commands that change it.

`events` is a pattern for log lines. `kinds` translates its group `kind` to "up", "down", "updated" or "nodedown".
`commands` returns the processes of a node. The last one is measured, and its output is the log.
"""

import base64
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from network import ADDRESS_PATTERN, address

ROOT = Path(__file__).resolve().parents[2]
# Serf joins through the first nodes, so no fault affects them.
SEEDS = 3


def name(node):
    return f"n@{address(node)}"


class Setup:
    has_multicast = True
    can_drain = False
    # Number of deaths of each kind.
    deaths = 5

    def __init__(self, options, size, directory):
        self.options = options
        self.size = size
        self.directory = directory
        self.secret = base64.b64encode(os.urandom(32)).decode()


class Serf(Setup):
    """Serf with its defaults for a local network, and with encryption."""

    # Each death takes more than 10 s.
    deaths = 3
    events = re.compile(rb"serf: EventMember(?P<kind>Join|Failed|Update): n@" + ADDRESS_PATTERN)
    kinds = {b"Join": "up", b"Failed": "down", b"Update": "updated"}

    def commands(self, node):
        agent = [self.options.serf, "agent", f"-node={name(node)}", f"-bind={address(node)}", f"-encrypt={self.secret}"]
        seeds = [f"-retry-join={address(seed)}" for seed in range(min(node, SEEDS))]
        return [[*agent, "-retry-interval=1s", *seeds]]

    def set_attribute(self, _node, assignment):
        return [self.options.serf, "tags", "-set", assignment]

    def list_members(self, _node):
        return [self.options.serf, "members", "-format=json"]


class Daemon(Setup):
    """`cluster-host` with one topology."""

    can_drain = True
    events = re.compile(rb"\bnode (?P<kind>up|down|left|updated) .*?\bnode=n@" + ADDRESS_PATTERN)
    kinds = {b"up": "up", b"down": "down", b"left": "down", b"updated": "updated"}
    connect = '"none"'

    def commands(self, node):
        config = self.directory / f"{node}.toml"
        config.write_text(self.config(node))
        run = [self.options.program, "run", "--config", config, "--plugins", self.options.plugins]
        # `node updated` has the level debug.
        return [[*run, "--listen", self.api(node), "--log-level", "info,cluster_host::controller::event_log=debug"]]

    def config(self, node):
        lines = ["[node]", f'name = "{name(node)}"']
        if not self.options.without_detector:
            lines += ["[failure_detector]", f'secret = "{self.secret}"', *self.options.detector_option]
        lines += ["[topologies.bench]", f'strategy = "{self.strategy}"', f"connect = {self.connect}"]
        lines += ["[topologies.bench.config]", *self.strategy_options()]
        return "\n".join(lines) + "\n"

    def api(self, node):
        return f"unix:{self.directory}/{node}.sock"

    def client(self, node, *arguments):
        return [self.options.program, *arguments, "--api", self.api(node)]

    def set_attribute(self, node, assignment):
        return self.client(node, "attributes", assignment)

    def list_members(self, node):
        return self.client(node, "members", "--json")


class Gossip(Daemon):
    """Gossip by multicast."""

    strategy = "authenticated_gossip"

    def strategy_options(self):
        return [f'secret = "{self.secret}"', *self.options.gossip_option]


class FixedList(Daemon):
    """A list of all nodes. The strategy sends nothing, so all packets are those of the failure detector."""

    strategy = "epmd"

    def strategy_options(self):
        return [f"hosts = {json.dumps([name(node) for node in range(self.size)])}"]


class Seed(Gossip):
    """Gossip from one seed, in a network without multicast."""

    has_multicast = False

    def strategy_options(self):
        return [*super().strategy_options(), f'unicast = ["{address(0)}"]']


class Tcp(Gossip):
    """Gossip with the connector `tcp`. Each node has a service that keeps connections until the client closes them."""

    connect = "{ tcp = { port = 9000 } }"
    service = """
import asyncio
loop = asyncio.new_event_loop()
loop.run_until_complete(loop.create_server(asyncio.Protocol, "0.0.0.0", 9000, backlog=1024))
loop.run_forever()
"""

    def commands(self, node):
        return [[sys.executable, "-c", self.service], *super().commands(node)]


class Beam(Setup):
    """Elixir nodes with the package, and the default `net_ticktime`."""

    events = re.compile(rb"^event (?P<kind>node_up|node_down|nodedown) n@" + ADDRESS_PATTERN)
    kinds = {b"node_up": "up", b"node_down": "down", b"nodedown": "nodedown"}

    def __init__(self, options, size, directory):
        super().__init__(options, size, directory)
        package = directory / "package"
        subprocess.run([ROOT / "scripts/elixir-package.sh", package, options.bundle], check=True)
        environment = dict(os.environ, MIX_ENV="prod", LC_ALL="C.UTF-8")
        subprocess.run(["mix", "compile"], cwd=package, env=environment, stdout=subprocess.DEVNULL, check=True)
        self.modules = package / "_build/prod/lib/cluster_host/ebin"

    def commands(self, node):
        # An epmd that Erlang starts would outlive the benchmark. Idle schedulers spin by default.
        flags = "-start_epmd false +sbwt none +sbwtdcpu none +sbwtdio none"
        elixir = ["elixir", "--erl", flags, "--name", name(node), "--cookie", self.secret.encode().hex()]
        switches = ["--without-detector"] if self.options.without_detector else []
        return [["epmd"], [*elixir, "-pa", self.modules, Path(__file__).with_name("node.exs"), *switches]]


SETUPS = {"gossip": Gossip, "list": FixedList, "seed": Seed, "tcp": Tcp, "serf": Serf, "beam": Beam}
