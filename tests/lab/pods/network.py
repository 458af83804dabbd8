"""The pod network: what a network plugin would do.

The lab's own network namespace is a router. Each pod is a namespace with one link to it, so the router's firewall sees
all traffic between pods, after kube-proxy has translated the addresses of Services.
"""

import json
from pathlib import Path

from tests.lab.processes import run

# All three are keyed by the IP version.
ROUTER = {4: "10.200.0.1", 6: "fd00:200::1"}
POD_RANGES = {4: "10.244.0.0/16", 6: "fd00:244::/32"}
SERVICE_RANGES = {4: "10.96.0.0/16", 6: "fd00:96::/108"}

ROUTER_MAC = "02:00:00:00:00:01"
POD_MAC = "02:00:00:00:00:02"


def is_isolated():
    """Returns whether this is a fresh network namespace, in a user namespace that maps only one user."""
    has_one_user = Path("/proc/self/uid_map").read_text().split()[2:] == ["1"]
    links = json.loads(run("ip", "-json", "link", "show", "up"))
    return has_one_user and [link["ifname"] for link in links] == ["lo"]


def set_up_router():
    # The names of network namespaces, the pods' volumes and etcd's data all live here, and vanish with the lab.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")

    for version in ROUTER:
        run("ip", "address", "add", ROUTER[version], "dev", "lo")
        run("ip", "route", "add", "blackhole", POD_RANGES[version])

    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1")


def host_and_port(address, port):
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


class Link:
    """A network namespace with one address, connected to the router."""

    def __init__(self, subnet, host, version):
        self.name = f"pod-{subnet}-{host}"
        self.namespace = f"/run/netns/{self.name}"

        if version == 4:
            self.address = f"10.244.{subnet}.{host}"
            gateway, everywhere, flags = "169.254.1.1", "0.0.0.0/0", ""
        else:
            self.address = f"fd00:244:{subnet}::{host}"
            gateway, everywhere, flags = "fe80::1", "::/0", "nodad"

        # With permanent neighbors, a dead pod is silent. Otherwise, the router would soon answer for it with ICMP.
        outside = [
            f"netns add {self.name}",
            f"link add {self.name} address {ROUTER_MAC} type veth peer eth0 address {POD_MAC} netns {self.name}",
            f"link set {self.name} up",
            f"route add {self.address} dev {self.name}",
        ]
        inside = [
            "link set lo up",
            "link set eth0 up",
            f"address add {self.address} dev eth0 {flags}",
            f"neighbor add {gateway} lladdr {ROUTER_MAC} dev eth0 nud permanent",
            f"route add {everywhere} via {gateway} dev eth0 onlink",
        ]
        run("ip", "-batch", "-", input="\n".join(outside))
        run("nsenter", f"--net={self.namespace}", "ip", "-batch", "-", input="\n".join(inside))
        run("ip", "neighbor", "replace", self.address, "lladdr", POD_MAC, "dev", self.name, "nud", "permanent")

    def go_silent(self):
        """Drops all packets at the pod's end of the link.

        If the router dropped them, it would forget the connection, and kube-proxy would pick another pod for the
        repeated SYN. That would hide most of a Service's failures.
        """
        rules = """
            table inet power {
                chain input { type filter hook input priority 0; policy drop; }
                chain output { type filter hook output priority 0; policy drop; }
            }
        """
        run("nsenter", f"--net={self.namespace}", "nft", "-f", "-", input=rules)

    def come_back(self):
        """Ends the silence."""
        run("nsenter", f"--net={self.namespace}", "nft", "delete table inet power")

    def remove(self):
        run("ip", "-batch", "-", input=f"link delete {self.name}\nnetns delete {self.name}")


def enforce_policies(table, policies, pods):
    """Translates a namespace's NetworkPolicies into a table of the router's firewall.

    As with real plugins, open connections stay open, and the kubelet's probes always pass.
    """
    allowed = []
    isolated = set()

    for policy in policies:
        spec = policy["spec"]
        if spec["policyTypes"] != ["Ingress"]:
            raise NotImplementedError("the lab enforces only ingress rules")

        for pod in select(spec["podSelector"], pods):
            destination = match_address("daddr", pod)
            isolated.add(f"{destination} drop")

            for rule in spec.get("ingress", []):
                for source in match_sources(rule, pods):
                    allowed += [f"{destination} {source} {port} accept" for port in match_ports(rule)]

    rules = ["ct state established,related accept", *allowed, *isolated]
    script = [
        f"add table inet {table}",
        f"add chain inet {table} policies {{ type filter hook forward priority 0; }}",
        f"flush chain inet {table} policies",
        *(f"add rule inet {table} policies {rule}" for rule in rules),
    ]
    run("nft", "-f", "-", input="\n".join(script))


def match_address(direction, pod):
    protocol = "ip6" if ":" in pod.address else "ip"
    return f"{protocol} {direction} {pod.address}"


def match_sources(rule, pods):
    if "from" not in rule:
        return [""]

    sources = []
    for peer in rule["from"]:
        if list(peer) != ["podSelector"]:
            raise NotImplementedError(f"the lab can't enforce {peer}")
        sources += [match_address("saddr", pod) for pod in select(peer["podSelector"], pods)]
    return sources


def match_ports(rule):
    if "ports" not in rule:
        return [""]
    return [f"{port['protocol'].lower()} dport {port['port']:d}" for port in rule["ports"]]


def select(selector, pods):
    """Returns the pods that a label selector matches."""
    labels = selector.get("matchLabels", {})

    keys = set()
    for expression in selector.get("matchExpressions", []):
        if expression["operator"] != "Exists":
            raise NotImplementedError(f"the lab can't enforce {expression}")
        keys.add(expression["key"])

    return [pod for pod in pods if labels.items() <= pod.labels.items() and keys <= pod.labels.keys()]
