"""The real Kubernetes servers, which all scenarios share, and a client for their API."""

import http.client
import json
import os
import ssl
import threading
from pathlib import Path

from tests.lab.clock import wait_for
from tests.lab.pods.network import ROUTER, SERVICE_RANGES
from tests.lab.processes import run, start

API_PORT = 6443
TOKEN = "token-of-the-administrator"
DIRECTORY = Path("/run/control-plane")
AUTHORITY = DIRECTORY / "authority.crt"
KUBECONFIG = DIRECTORY / "kubeconfig"

CONTROLLERS = [
    "deployment-controller",
    "endpointslice-controller",
    "node-lifecycle-controller",
    "replicaset-controller",
    "root-ca-certificate-publisher-controller",
    "serviceaccount-controller",
    "statefulset-controller",
    "taint-eviction-controller",
]


class ApiError(Exception):
    def __init__(self, status, message):
        super().__init__(f"{status}: {message}")
        self.status = status


class ControlPlane:
    """Starts the servers. They end with the lab, whose PID namespace they are in."""

    def __init__(self, logs):
        self.logs = logs
        self.servers = []
        self.connections = threading.local()

        # For kubectl, and for the scripts that call it.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(DIRECTORY), "KUBECONFIG": str(KUBECONFIG)}
        # kube-proxy runs nft, which needs its libraries if it was unpacked instead of installed.
        self.environment["LD_LIBRARY_PATH"] = os.environ.get("LD_LIBRARY_PATH", "")

        write_credentials()
        self.tls = ssl.create_default_context(cafile=AUTHORITY)
        self.start_api_server()
        self.start_controllers()
        self.start_proxy()

    def start_api_server(self):
        self.start("etcd", "--unsafe-no-fsync")
        self.start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=::",
            f"--advertise-address={ROUTER[4]}",
            "--endpoint-reconciler-type=none",
            "--tls-cert-file=server.crt",
            "--tls-private-key-file=server.key",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=server.key",
            "--service-account-signing-key-file=server.key",
            f"--service-cluster-ip-range={SERVICE_RANGES[4]},{SERVICE_RANGES[6]}",
            # Keeps each namespace's pods on its own nodes, without a change to the manifests.
            "--enable-admission-plugins=PodNodeSelector",
        )
        wait_for("the API server", self.is_ready)

    def start_controllers(self):
        common = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-scheduler", *common)
        self.start(
            "kube-controller-manager",
            *common,
            f"--controllers={','.join(CONTROLLERS)}",
            f"--root-ca-file={AUTHORITY}",
            "--kube-api-qps=200",
        )

    def start_proxy(self):
        """Starts one kube-proxy on the router, through which all traffic between pods passes."""
        addresses = [{"type": "InternalIP", "address": address} for address in ROUTER.values()]
        node = {"metadata": {"name": "router"}, "spec": {"unschedulable": True}, "status": {"addresses": addresses}}
        self.request("POST", "/api/v1/nodes", node)

        self.start(
            "kube-proxy",
            f"--kubeconfig={KUBECONFIG}",
            "--proxy-mode=nftables",
            "--hostname-override=router",
            # With these values, it leaves the kernel's settings alone.
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
            "--oom-score-adj=0",
        )

    def start(self, program, *arguments):
        # Less garbage collection leaves more CPU time for the pods.
        environment = {**self.environment, "GOGC": "400"}
        self.servers.append(start(self.logs / f"{program}.log", program, *arguments, cwd=DIRECTORY, env=environment))

    def check_servers(self):
        for server in self.servers:
            assert server.poll() is None, f"{server.args[0]} has exited; see its log in {self.logs}"

    def is_ready(self):
        self.check_servers()
        try:
            return self.send(self.connect(), "GET", "/readyz").status == 200
        except OSError:
            return False

    def request(self, method, path, body=None):
        """Sends a request as the administrator, on this thread's connection."""
        if not hasattr(self.connections, "current"):
            self.connections.current = self.connect()

        try:
            response = self.send(self.connections.current, method, path, body)
        except (ConnectionError, ssl.SSLEOFError):
            # The server closes idle connections.
            self.connections.current = self.connect()
            response = self.send(self.connections.current, method, path, body)

        answer = json.load(response)
        if response.status >= 400:
            raise ApiError(response.status, answer["message"])
        return answer

    def watch(self, path):
        """Yields the events of a collection, beginning with ADDED for each existing object."""
        for line in self.send(self.connect(timeout=None), "GET", f"{path}?watch=true&resourceVersion=0"):
            event = json.loads(line)
            assert event["type"] != "ERROR", event
            yield event

    def connect(self, timeout=60):
        return http.client.HTTPSConnection(ROUTER[4], API_PORT, context=self.tls, timeout=timeout)

    def send(self, connection, method, path, body=None):
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": media_type}
        connection.request(method, path, body and json.dumps(body), headers)
        return connection.getresponse()


def write_credentials():
    DIRECTORY.mkdir()
    names = ",".join(f"IP:{address}" for address in ROUTER.values())

    # The server's certificate can't be its own authority, because rustls refuses that.
    def certificate(name, *options):
        files = ["-keyout", f"{name}.key", "-out", f"{name}.crt", "-subj", f"/CN={name}"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *files, *options, cwd=DIRECTORY)

    certificate("authority")
    extensions = ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"]
    certificate("server", "-CA", "authority.crt", "-CAkey", "authority.key", *extensions)

    (DIRECTORY / "tokens.csv").write_text(f"{TOKEN},admin,1,system:masters\n")

    server = {"server": f"https://{ROUTER[4]}:{API_PORT}", "certificate-authority": str(AUTHORITY)}
    kubeconfig = {
        "current-context": "lab",
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "admin"}}],
        "clusters": [{"name": "lab", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
    }
    KUBECONFIG.write_text(json.dumps(kubeconfig))
