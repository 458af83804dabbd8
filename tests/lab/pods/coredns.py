"""A scenario's CoreDNS. It has an address like a pod's, so NetworkPolicies apply to its queries."""

import json
import shutil

from tests.lab.pods.control_plane import API_PORT, KUBECONFIG
from tests.lab.pods.images import APPS
from tests.lab.pods.network import ROUTER, host_and_port
from tests.lab.processes import start


class CoreDns:
    def __init__(self, cluster):
        self.directory = cluster.logs
        self.environment = cluster.plane.environment
        self.link = cluster.new_link()

        kubeconfig = json.loads(KUBECONFIG.read_text())
        server = host_and_port(ROUTER[cluster.ip_version], API_PORT)
        kubeconfig["clusters"][0]["cluster"]["server"] = f"https://{server}"
        (self.directory / "kubeconfig").write_text(json.dumps(kubeconfig))

        shutil.copy(APPS / "Corefile", self.directory)
        self.start()

    def add_stub_zone(self, block):
        with open(self.directory / "Corefile", "a") as corefile:
            corefile.write(block)

        self.stop()
        self.start()

    def start(self):
        command = ["nsenter", f"--net={self.link.namespace}", "coredns"]
        self.process = start(self.directory / "coredns.log", *command, cwd=self.directory, env=self.environment)

    def stop(self):
        self.process.kill()
        self.process.wait()
