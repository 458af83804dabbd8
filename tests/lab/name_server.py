"""CoreDNS with the addresses of the nodes that are ready, as for a headless Service of Kubernetes."""

import subprocess

from tests.lab.network import address
from tests.lab.processes import enter_mount_namespace

QUERY = "shop.internal"


class NameServer:
    """Runs on the machine after the last node. Creating it gives this process its own /etc/resolv.conf."""

    def __init__(self, cluster, size):
        self.nodes, self.directory = range(size), cluster.directory
        self.omit()
        settings = cluster.write(
            "Corefile", f". {{\n hosts {self.directory}/hosts {{\n ttl 1\n reload 100ms\n }}\n}}\n"
        )
        resolver = cluster.write("resolv.conf", f"nameserver {address(size)}\n")
        enter_mount_namespace()
        subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
        cluster.spawn(["coredns", "-quiet", "-conf", settings], size)

    def omit(self, *omitted):
        """Lists all nodes except these."""
        new = self.directory / "hosts.new"
        new.write_text("".join(f"{address(node)} {QUERY}\n" for node in self.nodes if node not in omitted))
        new.replace(self.directory / "hosts")
