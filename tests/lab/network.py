"""A network of namespaces on one bridge, and faults of that network.

The namespaces have no names and no route to the machine, so they end with their processes, and no packet leaves them.
ARP is dynamic, as on a real network.
"""

import ctypes
import functools
import os
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.lab.processes import libc, spawn

# The subnet has four blocks of this size: one for the nodes, one for replacements, and two for absent hosts.
NODES_MAX = 250
SUBNET = "10.9"
PREFIX_BITS = 22
CLONE_NEWNET = 0x40000000


def address(number, subnet=SUBNET):
    """Returns an address of the subnet. A node starts at the address with its own number."""
    block, host = divmod(number, NODES_MAX)
    return f"{subnet}.{block}.{host + 1}"


def neighbours_max():
    """Returns the number of ARP entries that Linux retains for all namespaces together."""
    # Only the first namespace has these limits in /proc/sys.
    table = subprocess.check_output(["ip", "ntable", "show", "name", "arp_cache"], text=True)
    return min(map(int, re.findall(r"thresh[23] (\d+)", table)))


def start_delay(protocols, seconds_min, seconds_max):
    """Starts delay.py, and returns its process once it's ready."""
    command = [sys.executable, Path(__file__).with_name("delay.py"), protocols, str(seconds_min), str(seconds_max)]
    process = spawn(command, stdout=subprocess.PIPE)
    process.stdout.readline()
    return process


class Network:
    """One machine for each node. Creating it moves this process into the namespace of the bridge."""

    def __init__(self, size, subnet=SUBNET, socket_table_entries: int = 0):
        self.subnet = subnet
        self.nodes = range(size)
        # The root of a user namespace could not return to the namespace of the machine.
        enter_new_namespace()
        self.bridge = Namespace()
        self.bridge.enter()
        # By default, all machines share the kernel's table of TCP sockets, and pay for each other's when they list theirs.
        if socket_table_entries:
            self.bridge.set("ipv4/tcp_child_ehash_entries", socket_table_entries)
        self.machines = [self.add_machine(node) for node in self.nodes]
        # For each node, the namespace of its processes: its machine, or a container.
        self.namespaces = list(self.machines)
        self.machines_with_nat = set()
        ports = [f"link set v{node} master hub up" for node in self.nodes]
        self.bridge.run_ip("link add hub up type bridge mcast_snooping 0", *ports)
        self.bridge.run_nft(
            "add table bridge bench",
            "add chain bridge bench faults { type filter hook forward priority 0; }",
            "add chain bridge bench permanent { type filter hook prerouting priority 0; }",
        )

    def add_machine(self, node):
        machine = Namespace()
        machine.run_ip(
            f"link add eth0 up type veth peer name v{node} netns {self.bridge.path}",
            f"addr add {address(node, self.subnet)}/{PREFIX_BITS} dev eth0",
            "route add default dev eth0",
        )
        return machine

    def join(self, own_address: str) -> None:
        """Gives the bridge an address, so that this process and its servers can talk to the nodes."""
        self.bridge.run_ip(f"addr add {own_address}/{PREFIX_BITS} dev hub")

    def inside(self, node):
        """Processes and sockets that are created in this context belong to the node."""
        return self.namespaces[node].entered()

    def change_address(self, node, new_address):
        self.machines[node].run_ip(
            "addr flush dev eth0", f"addr add {new_address}/{PREFIX_BITS} dev eth0", "route replace default dev eth0"
        )

    def flush_arp_entries(self):
        for machine in self.machines:
            machine.run_ip("neigh flush dev eth0")

    def add_container(self, node, machine_number, published_ports):
        """Moves a node behind NAT, as Docker does. `published_ports` maps its ports to those of the machine."""
        machine = self.machines[machine_number]
        if machine not in self.machines_with_nat:
            machine.set("ipv4/ip_forward", 1)
            machine.run_ip("link add docker0 up type bridge", "addr add 172.17.0.1/16 dev docker0")
            machine.run_nft(
                "add table ip nat",
                "add chain ip nat incoming { type nat hook prerouting priority -100; }",
                "add chain ip nat outgoing { type nat hook postrouting priority 100; }",
                "add rule ip nat outgoing ip saddr 172.17.0.0/16 masquerade",
            )
        self.machines_with_nat.add(machine)
        inner_address = f"172.17.0.{node + 2}"
        self.namespaces[node] = container = Namespace()
        container.run_ip(
            f"link add eth0 up type veth peer name c{node} netns {machine.path}",
            f"addr add {inner_address}/16 dev eth0",
            "route add default via 172.17.0.1",
        )
        machine.run_ip(f"link set c{node} master docker0 up", f"link set c{node} type bridge_slave hairpin on")
        for inner_port, outer_port in published_ports.items():
            match = f"ip daddr {address(machine_number, self.subnet)} meta l4proto {{ tcp, udp }} th dport {outer_port}"
            machine.run_nft(f"add rule ip nat incoming {match} dnat to {inner_address}:{inner_port}")

    def block(self, *matches):
        """Drops the matching packets from now on."""
        self.bridge.run_nft(*(f"add rule bridge bench permanent {match} drop" for match in matches))

    def limit_packet_size(self, bytes_max):
        """Drops larger packets and all fragments, without an ICMP error. As many routers do, it limits TCP segments."""
        self.block(f"ip length > {bytes_max}", "ip frag-off & 0x3fff != 0")
        for machine in self.machines:
            machine.run_ip(f"route change {self.subnet}.0.0/{PREFIX_BITS} dev eth0 advmss {bytes_max - 40}")

    def losing(self, percent):
        """Drops each packet with this probability, independently for each receiver."""
        return self.dropping(f"numgen random mod 100 < {percent}")

    def partitioned(self, one_side, other_side):
        one, other = ("{ " + ", ".join(f"v{node}" for node in side) + " }" for side in (one_side, other_side))
        return self.dropping(f"iif {one} oif {other}", f"iif {other} oif {one}")

    def isolated(self, node):
        return self.dropping(f"iif v{node}", f"oif v{node}")

    def deaf(self, node):
        """The node sends, but receives no IP packet. ARP works."""
        return self.dropping(f"oif v{node} ether type ip")

    @contextmanager
    def dropping(self, *matches):
        self.bridge.run_nft(*(f"add rule bridge bench faults {match} drop" for match in matches))
        yield
        self.bridge.run_nft("flush chain bridge bench faults")

    @contextmanager
    def rejecting(self, node):
        """A firewall answers each packet for the node with an ICMP error, which is the default of REJECT."""
        self.machines[node].run_nft(
            "add table ip firewall",
            "add chain ip firewall input { type filter hook input priority 0; }",
            "add chain ip firewall output { type filter hook output priority 0; }",
            "add rule ip firewall input iif eth0 reject with icmp type port-unreachable",
            "add rule ip firewall output oif eth0 ip protocol != icmp drop",
        )
        yield
        self.machines[node].run_nft("delete table ip firewall")

    @contextmanager
    def unplugged(self, node):
        """The node loses its carrier. Unlike in `isolated`, Linux then deletes the ARP entries of the node."""
        self.bridge.run_ip(f"link set v{node} down")
        yield
        self.bridge.run_ip(f"link set v{node} up")

    def packets(self):
        """Returns the numbers of packets that all nodes together have sent and received, including those of ARP."""
        rows = [line.split() for line in Path("/proc/self/net/dev").read_text().splitlines()]
        ports = [row for row in rows if row[0].startswith("v")]
        # A port of the bridge receives (column 2) what its node sends, and sends (column 10) what its node
        # receives.
        return sum(int(port[2]) for port in ports), sum(int(port[10]) for port in ports)


class Namespace:
    """A new network namespace with a loopback interface, and without IPv6."""

    def __init__(self):
        with namespace_restored():
            enter_new_namespace()
            self.descriptor = open_current_namespace()
        self.path = f"/proc/{os.getpid()}/fd/{self.descriptor}"
        self.nftables_context = None
        # Router solicitations of IPv6 would count as traffic of the programs.
        self.set("ipv6/conf/default/disable_ipv6", 1)
        self.set("bridge/bridge-nf-call-iptables", 0)
        self.run_ip("link set lo up")

    def enter(self):
        enter_namespace(self.descriptor)

    @contextmanager
    def entered(self):
        with namespace_restored():
            self.enter()
            yield

    def set(self, key, value):
        """Sets a parameter below /proc/sys/net, if the kernel has it."""
        with self.entered():
            if (path := Path("/proc/sys/net", key)).exists():
                path.write_text(str(value))

    def run_ip(self, *commands):
        with self.entered():
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)

    def run_nft(self, *commands):
        # The start of the program `nft` would prolong short faults, so its library is called.
        with self.entered():
            self.nftables_context = self.nftables_context or ctypes.c_void_p(nftables().nft_ctx_new(0))
            if nftables().nft_run_cmd_from_buffer(self.nftables_context, "\n".join(commands).encode()):
                raise OSError(f"nftables refused {commands}; load the kernel modules bridge and nf_tables")


@functools.cache
def nftables():
    library = ctypes.CDLL("libnftables.so.1")
    library.nft_ctx_new.restype = ctypes.c_void_p
    return library


@contextmanager
def namespace_restored():
    previous = open_current_namespace()
    try:
        yield
    finally:
        enter_namespace(previous)
        os.close(previous)


def open_current_namespace():
    return os.open("/proc/self/ns/net", os.O_RDONLY)


def enter_new_namespace():
    if libc.unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")


def enter_namespace(descriptor):
    if libc.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
