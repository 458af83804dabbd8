"""A network of namespaces on one bridge, and faults of that network.

The namespaces have no names and no route to the machine, so they end with their processes, and no packet leaves them.
"""

import ctypes
import os
import subprocess
from contextlib import contextmanager
from pathlib import Path

# The last byte of an address is the number of the node plus 1.
NODES_MAX = 250
ADDRESS_PATTERN = rb"10\.9\.0\.(?P<host>\d+)"
CLONE_NEWNET = 0x40000000

libc = ctypes.CDLL(None, use_errno=True)


def address(node):
    return f"10.9.0.{node + 1}"


def hardware_address(node):
    return f"02:00:00:00:00:{node + 1:02x}"


class Network:
    """One namespace for each node. Creating it moves this process into the namespace of the bridge."""

    def __init__(self, size):
        self.nodes = range(size)
        self.bridge = enter_new_namespace()
        self.namespaces = [self.add_node(node) for node in self.nodes]
        enter_namespace(self.bridge)
        ports = [f"link set v{node} master hub up" for node in self.nodes]
        run_ip(["link add hub up type bridge mcast_snooping 0", *ports])
        # The start of the program `nft` would prolong short faults, so its library is called.
        self.nftables = ctypes.CDLL("libnftables.so.1")
        self.nftables.nft_ctx_new.restype = ctypes.c_void_p
        self.nftables_context = ctypes.c_void_p(self.nftables.nft_ctx_new(0))
        self.run_nft(
            "add table bridge bench",
            "add chain bridge bench faults { type filter hook forward priority 0; }",
            "add chain bridge bench permanent { type filter hook prerouting priority 0; }",
        )

    def add_node(self, node):
        namespace = enter_new_namespace()
        bridge = f"/proc/{os.getpid()}/fd/{self.bridge}"
        # All namespaces share one limit for learned ARP entries, which 100 nodes exceed. Static entries are
        # exempt.
        neighbours = [
            f"neigh add {address(peer)} lladdr {hardware_address(peer)} dev eth0" for peer in self.nodes if peer != node
        ]
        run_ip(
            [
                f"link add eth0 address {hardware_address(node)} type veth peer name v{node} netns {bridge}",
                f"addr add {address(node)}/24 dev eth0",
                "link set lo up",
                "link set eth0 up",
                "route add default dev eth0",
                *neighbours,
            ]
        )
        return namespace

    @contextmanager
    def inside(self, node):
        """Processes that start in this context run on the node."""
        enter_namespace(self.namespaces[node])
        try:
            yield
        finally:
            enter_namespace(self.bridge)

    def block_multicast(self):
        self.run_nft("add rule bridge bench permanent ip daddr 224.0.0.0/4 drop")

    def losing(self, percent):
        """Drops each packet with this probability, independently for each receiver."""
        return self.dropping(f"numgen random mod 100 < {percent}")

    def partitioned(self, one_side, other_side):
        one, other = ("{ " + ", ".join(f"v{node}" for node in side) + " }" for side in (one_side, other_side))
        return self.dropping(f"iif {one} oif {other}", f"iif {other} oif {one}")

    def isolated(self, node):
        return self.dropping(f"iif v{node}", f"oif v{node}")

    @contextmanager
    def dropping(self, *matches):
        self.run_nft(*(f"add rule bridge bench faults {match} drop" for match in matches))
        yield
        self.run_nft("flush chain bridge bench faults")

    def run_nft(self, *commands):
        if self.nftables.nft_run_cmd_from_buffer(self.nftables_context, "\n".join(commands).encode()):
            raise OSError(f"nftables refused {commands}; load the kernel modules bridge and nf_tables")

    def packets(self):
        """Returns the numbers of packets that all nodes together have sent and received."""
        rows = [line.split() for line in Path("/proc/self/net/dev").read_text().splitlines()]
        ports = [row for row in rows if row[0].startswith("v")]
        # A port of the bridge receives (column 2) what its node sends, and sends (column 10) what its node
        # receives.
        return sum(int(port[2]) for port in ports), sum(int(port[10]) for port in ports)


def enter_new_namespace():
    """Returns a file descriptor of the new namespace."""
    if libc.unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    # Router solicitations of IPv6 would count as traffic of the programs.
    for key, value in (("ipv6/conf/default/disable_ipv6", "1"), ("bridge/bridge-nf-call-iptables", "0")):
        if (path := Path("/proc/sys/net", key)).exists():
            path.write_text(value)
    return os.open("/proc/self/ns/net", os.O_RDONLY)


def enter_namespace(descriptor):
    if libc.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


def run_ip(commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)
