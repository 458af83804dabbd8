"""Faults of real networks. Each case has a small cluster of its own, and ends with the death of the last node.

A case passes if the cluster is complete, no living node is `down`, and all nodes report the death.
"""

import os
import re
import signal
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.lab.detector import steps
from tests.lab.network import NODES_MAX, address, start_delay
from tests.lab.processes import enter_mount_namespace

CASES = {}
# The warning about UDP appears after about 10 s.
WARNING_SECONDS_MAX = 30
# A join usually takes less than 1 s.
JOIN_SECONDS_MAX = 10


@dataclass(frozen=True)
class Case:
    name: str
    label: str
    scenario: Callable
    size: int
    # The set-ups of `cluster-host`. The benchmark adds Serf.
    setups: tuple[str, ...] = ("list",)
    # A case whose result depends on chance is no test.
    is_test: bool = True
    # The guide describes the limit, so the case is not counted.
    is_known_limit: bool = False
    # All namespaces share one ARP table, which has 1,024 entries by default. So such a test runs alone.
    fills_arp_table: bool = False


def case(label, **settings):
    def register(scenario):
        CASES[scenario.__name__] = Case(scenario.__name__, label, scenario, **settings)
        return scenario

    return register


@case("500 listed hosts do not exist", size=3, fills_arp_table=True)
def absent_hosts(trial):
    trial.setup.absent_hosts = [address(2 * NODES_MAX + index) for index in range(500)]
    trial.form()
    trial.rest(25)
    trial.death()


@case("A clock is 5 minutes behind", size=3, setups=("list", "gossip"))
def wrong_clock(trial):
    shift_clock(trial, -300)
    trial.form()
    trial.death()


@case("A daemon restarts, and its clock is 20 s ahead", size=12)
def clock_ahead(trial):
    shift_clock(trial, 20)
    # With a check, a restart of the daemon must not change the member.
    trial.setup.checks_application = True
    trial.start_applications()
    trial.form()
    trial.cluster.stop([trial.victim], signal.SIGTERM)
    trial.cluster.resume(trial.victim)
    trial.rest(10)
    trial.death()


def shift_clock(trial, seconds):
    """Shifts the wall clock of the victim. The library has no effect on Serf, which is written in Go."""
    # In a killed process, the library cannot remove its files. So they are in a file system that ends with the case.
    enter_mount_namespace()
    subprocess.run(["mount", "--types", "tmpfs", "tmpfs", "/dev/shm"], check=True)
    trial.setup.nodes[trial.victim].environment = dict(
        LD_PRELOAD=str(faketime_library()), FAKETIME=f"{seconds:+d}", FAKETIME_DONT_FAKE_MONOTONIC="1"
    )


def faketime_library():
    directories = [*Path("/usr").glob("lib*/faketime"), *Path("/usr/lib").glob("*/faketime")]
    return next((path for directory in directories for path in directory.glob("libfaketimeMT.so.1")), None)


@case("Datagrams take 20 to 120 ms, and are reordered", size=5)
def jitter(trial):
    delay = start_delay("udp", 0.02, 0.12)
    trial.resources.enter_context(delay)
    trial.resources.callback(delay.kill)
    trial.network.block("ip protocol udp")
    trial.form()
    if trial.has_daemons:
        trial.require(duplicates_in_burst(trial) == 0, "datagrams count as duplicates")
    trial.death(trial.cluster.killed, "stopped")


def duplicates_in_burst(trial):
    """Pauses the victim, which causes a burst of probes."""

    def count():
        return sum(trial.setup.datagrams(node, "duplicate") for node in trial.nodes)

    before = count()
    with trial.cluster.frozen(trial.victim):
        trial.rest(2)
    trial.rest(steps.AFTERMATH_SECONDS)
    return count() - before


@case("One of three nodes sends, but receives nothing", size=3, setups=("list", "gossip"))
def deaf_node(trial):
    trial.form()
    trial.death(trial.network.deaf)


@case("Temporary IPv6 addresses are replaced", size=10)
def temporary_addresses(trial):
    # With privacy extensions (RFC 8981), the kernel does the same once a day.
    def use_source(generation):
        for node, machine in enumerate(trial.network.machines):
            source = f"fd00::{generation}:{node + 1}"
            machine.run_ip(f"addr add {source}/128 dev eth0 nodad", f"route replace fd00::/64 dev eth0 src {source}")

    for node, machine in enumerate(trial.network.machines):
        settings = trial.setup.nodes[node]
        settings.host = settings.address = f"fd00::{node + 1}"
        machine.set("ipv6/conf/eth0/accept_dad", 0)
        machine.set("ipv6/conf/eth0/disable_ipv6", 0)
        machine.run_ip(f"addr add {settings.address}/128 dev eth0 nodad")
    use_source(1)
    trial.form()
    use_source(2)
    trial.rest(3)
    for node, machine in enumerate(trial.network.machines):
        machine.run_ip(f"addr del fd00::1:{node + 1}/128 dev eth0")
    trial.rest(3)
    trial.death()


@case("A firewall rejects all packets, while connections are held", size=5)
def reject(trial):
    trial.setup.holds_connections = True
    trial.start_applications()
    trial.form()
    trial.death(trial.network.rejecting)


@case("14 pauses of 3 s, with 30 % packet loss", size=14, is_test=False)
def pauses_with_loss(trial):
    trial.form()
    with trial.network.losing(30):
        interrupt(trial, trial.cluster.frozen, 3, times=14)
    trial.death()


@case("A cable is unplugged for 0.5 s, 12 times", size=3, is_test=False, is_known_limit=True)
def cable(trial):
    trial.form()
    interrupt(trial, trial.network.unplugged, 0.5, times=12)
    trial.death()


@case('A cable is unplugged for 0.5 s, 6 times, with `timeout = "2s"`', size=3)
def cable_with_timeout(trial):
    trial.setup.detector_options = ['timeout = "2s"']
    trial.form()
    interrupt(trial, trial.network.unplugged, 0.5, times=6)
    trial.death()


def interrupt(trial, fault, seconds, times):
    """Causes a short fault of each node in turn."""
    for index in range(times):
        with fault(index % len(trial.nodes)):
            trial.rest(seconds)
        trial.rest(steps.AFTERMATH_SECONDS)


@case("UDP is blocked, but TCP works", size=6, setups=("list", "gossip"))
def no_udp(trial):
    def has_warning():
        trial.cluster.log.flush()
        return re.search(rb" WARN .*UDP", Path(trial.cluster.log.name).read_bytes())

    trial.form()
    trial.network.block("ip protocol udp")
    trial.rest(15)
    if trial.has_daemons:
        trial.require(trial.cluster.wait(WARNING_SECONDS_MAX, has_warning), "no warning names UDP")
    trial.death(seconds_max=steps.DEATH_SECONDS_MAX)


@case("Containers publish the same ports", size=4, setups=("list", "seed"))
def nat_same(trial):
    for node in trial.nodes:
        publish(trial, node, machine=node, port_offset=0)
    trial.form()
    trial.rest(10)
    trial.death()


@case("Containers publish other ports, and advertise them", size=4, setups=("list", "seed"))
def nat_random(trial):
    trial.setup.advertises_ports = True
    # The first node has the usual ports, because the other nodes need one known address.
    for node in trial.nodes:
        publish(trial, node, machine=node, port_offset=1037 * node)
    trial.form()
    trial.rest(10)
    trial.death()


@case("Two containers on each machine publish consecutive ports", size=4)
def nat_pair(trial):
    for node in trial.nodes:
        publish(trial, node, machine=node // 2, port_offset=node % 2)
    trial.form()
    trial.rest(10)
    # A power loss would also end the other container.
    trial.death(trial.cluster.killed, "stopped")


def publish(trial, node, machine, port_offset):
    settings = trial.setup.nodes[node]
    settings.host = settings.address = address(machine)
    settings.published_ports = {port: port + port_offset for port in trial.setup.ports}
    trial.network.add_container(node, machine, settings.published_ports)


@case("Host names do not resolve", size=4, setups=("gossip", "seed"))
def unresolved_hosts(trial):
    for node in trial.nodes:
        trial.setup.nodes[node].host = f"host{node}.invalid"
    trial.form()
    trial.death()


@case("Packets over 1,280 bytes are lost", size=12, setups=("seed",))
def small_mtu(trial):
    trial.network.limit_packet_size(1280)
    for settings in trial.setup.nodes:
        settings.attribute = os.urandom(60).hex()
    trial.form()
    trial.death()


@case("80 nodes are replaced, at new addresses", size=10, setups=("seed",), fills_arp_table=True)
def deployments(trial):
    trial.form()
    for result in steps.joins_after(trial.cluster, replacements=80, joins=3):
        is_quick = result["seconds"] is not None and result["seconds"] <= JOIN_SECONDS_MAX
        trial.require(is_quick, f"after {result['replaced']} replacements, a join takes more than {JOIN_SECONDS_MAX} s")
    trial.death()
