"""Erlang nodes with the package, each on its own machine, and the connections that they lose."""

import itertools
import os
import random
import shutil
import signal
import subprocess
import threading
import time
from collections import namedtuple
from dataclasses import dataclass
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.name_server import QUERY, NameServer
from tests.lab.network import address, start_delay

HERE = Path(__file__).parent
REPLY_SECONDS_MAX = 60
# The grace period of `docker stop`.
STOP_SECONDS_MAX = 10
# Time in which no connection may be lost after the mesh is complete. `global` needs a few round trips.
QUIET_SECONDS = 0.7
FIXED_PORT = 9000

# At `time`, Erlang on `observer` sent `nodedown` for `subject`, the package sent `node_down`, or the source dropped it.
Loss = namedtuple("Loss", "time observer subject")


@dataclass(frozen=True)
class Variant:
    label: str
    size: int = 5
    disconnect_after: int = 0
    has_tls: bool = False
    # Shortest and longest time of a packet, in seconds.
    delay: tuple[float, float] | None = None
    # Each node sends about 10 messages per second to each other node.
    message_bytes: int = 100
    # Whether the source is a DNS server instead of gossip.
    has_dns: bool = False
    # Whether a strategy for libcluster queries that server, instead of the built-in one.
    has_custom_strategy: bool = False
    # Whether all nodes listen on one port, without epmd.
    has_fixed_port: bool = False
    schedulers: int = 1


def build(directory, program, package=ROOT / "elixir"):
    """Compiles the package and the node with the Erlang on the PATH, and creates certificates."""
    modules, private = directory / "cluster_host/ebin", directory / "cluster_host/priv"
    modules.mkdir(parents=True)
    (private / "plugins").mkdir(parents=True)
    shutil.copy(program, private / "cluster-host")
    shutil.copy(package / "src/cluster_host.app.src", modules / "cluster_host.app")
    subprocess.run(["erlc", "-o", modules, *HERE.glob("*.erl"), *package.glob("src/*.erl")], check=True)
    names = ",".join(f"{kind}:{address(node)}" for node in range(20) for kind in ("IP", "DNS"))
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split()
    extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={names}"]
    for name, more in (("ca", []), ("node", ["-CA", "ca.pem", "-CAkey", "ca.key", *extensions])):
        files = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        subprocess.run([*request, *files, *more], cwd=directory, check=True, capture_output=True)
    options = '[{certfile, "node.pem"}, {keyfile, "node.key"}, {cacertfile, "ca.pem"}, {verify, verify_peer}]'
    (directory / "tls.conf").write_text(f"[{{server, {options}}}, {{client, {options}}}].")


class Mesh(Cluster):
    """Nodes are numbers from 0. Creating it moves this process into a new network."""

    def __init__(self, variant, built, log_path):
        """`built` is the directory that `build` has filled."""
        super().__init__(variant.size + variant.has_dns)
        self.variant, self.built = variant, built
        self.log = self.enter_context(log_path.open("w", buffering=1))
        # The nodes' output goes to the log, so they have to end before it's closed.
        self.callback(self.end_all)
        self.nodes = range(variant.size)
        self.names = [f"shop@{address(node)}" for node in self.nodes]
        self.dns = NameServer(self, variant.size) if variant.has_dns else None
        self.processes, self.replies, self.losses, self.lines = {}, {}, [], []
        self.reports, self.drops = [], []
        self.requests = itertools.count()
        for node, machine in enumerate(self.network.machines):
            machine.run_nft("add table ip lab", "add chain ip lab faults { type filter hook input priority 0; }")
            if not variant.has_fixed_port:
                self.spawn(["epmd"], node)
        if variant.delay:
            start_delay("tcp,udp", *variant.delay)
            self.network.block("ip protocol { tcp, udp } ip daddr != 224.0.0.0/4")

    def start(self, node, kind="guarded"):
        """Starts a node that is `guarded`, `unguarded` (without the option), or `plain` (without the package)."""
        self.kill(node)
        flags = "-noshell -start_epmd false +sbwt none +sbwtdcpu none +sbwtdio none -pa cluster_host/ebin"
        flags += f" +S {self.variant.schedulers}:{self.variant.schedulers}"
        flags += " -proto_dist inet_tls -ssl_dist_optfile tls.conf" * self.variant.has_tls
        flags += f" -erl_epmd_port {FIXED_PORT}" * self.variant.has_fixed_port
        command = [
            "erl",
            *flags.split(),
            "-name",
            self.names[node],
            *"-setcookie netsplits -s netsplit_node main".split(),
        ]
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, bufsize=1)
        self.processes[node] = process = self.spawn(command, node, cwd=self.built, **pipes)
        threading.Thread(target=self.read, args=(node, process), daemon=True).start()
        if (reply := self.call(node, self.join_expression(node, kind))) != "true":
            raise RuntimeError(f"{self.names[node]} does not start: {reply}; see {self.log.name}")

    def join_expression(self, node, kind):
        """Returns the Erlang expression with which a node joins the cluster."""
        gossip = "[{topologies, [{lab, [{strategy, authenticated_gossip}]}]}]"
        source = f'[{{query, <<"{QUERY}">>}}, {{interval, 1000}}]' if self.dns else gossip
        if self.variant.has_custom_strategy:
            source = f"""[{{topologies, [{{lab, [{{strategy, 'Elixir.Netsplit.Strategy'}}, {{config, [{{query, "{QUERY}"}}]}}]}}]}}]"""
        joins = {
            "guarded": f"join([{{disconnect_after, {self.variant.disconnect_after}}}], {source})",
            "unguarded": f"join(true, {source})",
            "plain": f"join_without_package({self.names})",
        }
        return f"netsplit_node:{joins[kind]}"

    def send_traffic(self, nodes):
        self.call_all(nodes, f"netsplit_node:send({self.names}, {self.variant.message_bytes})")

    def stop(self, node):
        """Stops a node as a deployment does: it is killed after a grace period."""
        self.processes[node].terminate()
        wait_until(STOP_SECONDS_MAX, lambda: self.processes[node].poll() is not None)
        self.kill(node)

    def kill(self, node):
        if process := self.processes.pop(node, None):
            process.kill()
            process.wait()

    def read(self, node, process):
        for line in process.stdout:
            match line.split(maxsplit=2):
                case ["reply", number, text]:
                    self.replies[int(number)] = text.strip()
                    continue
                case ["nodedown", name, _] if name in self.names:
                    self.losses.append(Loss(now(), node, self.names.index(name)))
                case ["node_down", name] if name in self.names:
                    self.reports.append(Loss(now(), node, self.names.index(name)))
                case ["dropped", name] if name in self.names:
                    self.drops.append(Loss(now(), node, self.names.index(name)))
            self.lines.append(line)
            self.note(f"n{node} {line.rstrip()}")

    def note(self, text):
        self.log.write(f"{now():.3f} {text}\n")

    def call(self, node, expression, seconds=REPLY_SECONDS_MAX):
        return self.call_all([node], expression, seconds)[0]

    def call_all(self, nodes, expression, seconds=REPLY_SECONDS_MAX):
        """Returns the result of each node as text, or None if it is late."""
        numbers = [next(self.requests) for _ in nodes]
        for node, number in zip(nodes, numbers):
            self.processes[node].stdin.write(f"{number} {expression}\n")
        wait_until(seconds, lambda: all(number in self.replies for number in numbers))
        return [self.replies.pop(number, None) for number in numbers]

    def cut(self, senders, receivers, match=""):
        """Drops the IP packets that match an expression of nftables, at their receivers. So the senders get no error, and ARP works."""
        sources = ", ".join(map(address, senders))
        for node in receivers:
            self.network.machines[node].run_nft(f"add rule ip lab faults ip saddr {{ {sources} }} {match} drop")
        self.note(f"cut from {senders} to {receivers}")

    def isolate(self, nodes):
        others = [node for node in self.network.nodes if node not in nodes]
        self.cut(nodes, others)
        self.cut(others, nodes)

    def repair(self):
        for machine in self.network.machines:
            machine.run_nft("flush chain ip lab faults")
        self.note("network repaired")

    def process_ids(self, node, with_daemon):
        return [self.processes[node].pid, *([int(self.call(node, "netsplit_node:daemon()"))] if with_daemon else [])]

    def has_lost(self, observers, subjects):
        lost = {(loss.observer, loss.subject) for loss in self.losses}
        return all(pair in lost for pair in itertools.product(observers, subjects))

    def wait_until_complete(self, seconds):
        """Returns when all connections answered, if `global` worked after that, and no connection was lost."""
        deadline = now() + seconds
        while now() < deadline:
            if set(self.call_all(self.nodes, f"netsplit_node:is_complete({len(self.nodes)})", 5)) == {"true"}:
                complete_at = now()
                uses_global = self.call(random.choice(self.nodes), "netsplit_node:uses_global()", deadline - now())
                time.sleep(QUIET_SECONDS)
                if uses_global == "true" and all(loss.time < complete_at for loss in self.losses):
                    return complete_at
            time.sleep(0.2)
        return None


def wait_until(seconds, is_done):
    deadline = now() + seconds
    while not is_done() and now() < deadline:
        time.sleep(0.005)
    return is_done()


def pause(process_ids):
    for process_id in process_ids:
        os.kill(process_id, signal.SIGSTOP)


def resume(process_ids):
    for process_id in process_ids:
        os.kill(process_id, signal.SIGCONT)
