"""The set-ups that are only measured. tests/lab/detector/setups.py has the others, and says what a set-up provides."""

import os
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

from tests.lab import ROOT
from tests.lab.detector.setups import APPLICATION_PORT, CASE_SETUPS, NAME_PATTERN, SEEDS, Gossip, Setup

SERF_PORT = 7946


class Serf(Setup):
    """Serf with its defaults for a local network, and with encryption."""

    # Each death takes more than 10 s.
    deaths = 3
    ports = (SERF_PORT,)
    events = re.compile(rb"serf: EventMember(?P<kind>Join|Failed|Update): " + NAME_PATTERN)
    kinds = {b"Join": "up", b"Failed": "down", b"Update": "updated"}

    def commands(self, node):
        settings = self.nodes[node]
        agent = [self.options.serf, "agent", f"-node={self.name(node)}", f"-encrypt={self.secret}"]
        agent.append(f"-{'advertise' if settings.published_ports else 'bind'}={self.endpoint(node)}")
        if settings.attribute:
            agent.append(f"-tag=text={settings.attribute}")
        seeds = [*map(self.endpoint, range(min(node, SEEDS))), *self.absent_hosts]
        return [[*agent, "-retry-interval=1s", *(f"-retry-join={seed}" for seed in seeds)]]

    def endpoint(self, node):
        settings = self.nodes[node]
        host = f"[{settings.address}]" if ":" in settings.address else settings.address
        return f"{host}:{settings.published_ports.get(SERF_PORT, SERF_PORT)}"

    def set_attribute(self, _node, assignment):
        return [self.options.serf, "tags", "-set", assignment]

    def list_members(self, _node):
        return [self.options.serf, "members", "-format=json"]


class Memberlist(Setup):
    """The program in benches/memberlist. `tuning` has options from Consul's `gossip_lan`."""

    events = re.compile(rb"^(?P<kind>up|down) " + NAME_PATTERN)
    kinds = {b"up": "up", b"down": "down"}

    def __init__(self, options, size, directory, **tuning):
        super().__init__(options, size, directory)
        self.tuning = tuning

    def commands(self, node):
        settings = dict(name=self.name(node), bind=self.nodes[node].address, size=self.size, secret=self.secret)
        flags = [f"-{key}={value}" for key, value in (settings | self.tuning).items()]
        seeds = [self.nodes[seed].address for seed in range(SEEDS) if seed != node]
        return [[self.options.memberlist, *flags, *seeds]]


class Tcp(Gossip):
    """Gossip with the connector `tcp`. Each node has a service that keeps connections until the client closes them."""

    connect = f"{{ tcp = {{ port = {APPLICATION_PORT} }} }}"
    service = f"""
import asyncio
loop = asyncio.new_event_loop()
loop.run_until_complete(loop.create_server(asyncio.Protocol, "0.0.0.0", {APPLICATION_PORT}, backlog=1024))
loop.run_forever()
"""

    def commands(self, node):
        return [[sys.executable, "-c", self.service], *super().commands(node)]


class Beam(Setup):
    """Elixir nodes with the package, and the default `net_ticktime`."""

    events = re.compile(rb"^event (?P<kind>node_up|node_down|nodedown) " + NAME_PATTERN)
    kinds = {b"node_up": "up", b"node_down": "down", b"nodedown": "nodedown"}
    detector = "true"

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
        elixir = ["elixir", "--erl", flags, "--name", self.name(node), "--cookie", self.secret.encode().hex()]
        detector = "false" if self.options.without_detector else self.detector
        return [["epmd"], [*elixir, "-pa", self.modules, Path(__file__).with_name("node.exs"), detector]]


class BeamClosing(Beam):
    detector = "[disconnect_after: 0]"


class BeamClosingLater(Beam):
    detector = "[disconnect_after: 3_000]"


BEAM_SETUPS = {"beam": Beam, "beam-0": BeamClosing, "beam-3000": BeamClosingLater}

# memberlist at our packet rate, with the shortest suspicion. A suspect then has little time to refute a rumor, so gossip
# has to be quicker and more persistent too. With the default gossip, packet loss would cause many false reports.
TUNED = dict(probe_interval="500ms", probe_timeout="150ms", suspicion_mult=1, retransmit_mult=8, gossip_interval="40ms")
# Each name has the form PROGRAM:SETTING.
CURVE_SETUPS = {
    "cluster-host:400ms": partial(Gossip, timeout="400ms"),
    "cluster-host:default": Gossip,
    "cluster-host:2s": partial(Gossip, timeout="2s"),
    "cluster-host:5s": partial(Gossip, timeout="5s"),
    "memberlist:fast": partial(
        Memberlist, **TUNED | dict(probe_interval="200ms", probe_timeout="80ms", suspicion_mult=3)
    ),
    "memberlist:tuned": partial(Memberlist, **TUNED),
    "memberlist:patient": partial(Memberlist, **TUNED | dict(suspicion_mult=4)),
    "memberlist:default": Memberlist,
}
# Suspicion lasts longer in a large cluster, so there memberlist can gossip less often, which saves it CPU time.
LARGE_TUNED_SETUP = {"memberlist:tuned-large": partial(Memberlist, **TUNED | dict(gossip_interval="100ms"))}

# The choices of --setups. The other setups belong to particular steps.
GENERAL_SETUPS = CASE_SETUPS | {"tcp": Tcp, "serf": Serf}
SETUPS = GENERAL_SETUPS | BEAM_SETUPS | CURVE_SETUPS | LARGE_TUNED_SETUP
