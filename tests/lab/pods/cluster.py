"""One scenario's part of the Kubernetes cluster: a namespace, nodes, CoreDNS, and a copy of deploy/kubernetes."""

import itertools
import json
import os
import secrets
import shutil
import threading
import time
import traceback

from tests.lab import ROOT
from tests.lab.clock import wait_for
from tests.lab.pods import network
from tests.lab.pods.coredns import CoreDns
from tests.lab.pods.images import APPS
from tests.lab.pods.kubelet import timestamp
from tests.lab.pods.nodes import Nodes
from tests.lab.processes import run


class Cluster:
    def __init__(self, number, plane, registry, logs, outages):
        self.number = number
        self.outages = outages
        self.plane = plane
        self.registry = registry
        self.logs = logs
        self.manifests = logs / "manifests"

        self.namespace = f"store-{number}"
        self.url = f"/api/v1/namespaces/{self.namespace}"

        self.ip_version = 4
        self.host_numbers = itertools.count(2)
        self.nodes = Nodes(self)
        self.dns = None

        self.images = {}
        self.policy_lock = threading.RLock()

        self.figures = []
        self.background_errors = []
        self.closed = threading.Event()
        self.started = None

    def __enter__(self):
        self.started = time.monotonic()
        shutil.copytree(ROOT / "deploy/kubernetes", self.manifests)

        metadata = {
            "name": self.namespace,
            "labels": {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")},
            "annotations": {"scheduler.alpha.kubernetes.io/node-selector": f"scenario={self.namespace}"},
        }
        self.plane.request("POST", "/api/v1/namespaces", {"metadata": metadata})

        self.nodes.start()
        return self

    def __exit__(self, *_):
        self.closed.set()
        for pod in self.nodes.pods():
            pod.kill()
        if self.dns:
            self.dns.stop()

        # Leave the control plane nothing to work on while the other scenarios run.
        for kind in ("deployments", "statefulsets", "replicasets"):
            self.plane.request("DELETE", f"/apis/apps/v1/namespaces/{self.namespace}/{kind}")
        self.plane.request("DELETE", f"{self.url}/services")
        self.plane.request("DELETE", f"{self.url}/pods", {"gracePeriodSeconds": 0})
        self.plane.request("DELETE", f"/api/v1/nodes?labelSelector=scenario={self.namespace}")

        self.plane.check_servers()
        assert not self.background_errors, "\n".join(self.background_errors)

    def kubectl(self, *arguments):
        """Runs kubectl. A warning, such as one from Pod Security, is an error."""
        self.log(f"kubectl {' '.join(map(str, arguments))}")
        options = ["--namespace", self.namespace, "--warnings-as-errors"]

        # No pod starts between the objects of one command, so none can slip past a new policy.
        with self.policy_lock:
            output = run("kubectl", *options, *arguments, env=self.plane.environment)
            self.enforce_policies()
        return output

    def apply(self, directory):
        """Applies a directory of deploy/kubernetes, or an overlay."""
        # By now, the scenario has chosen its IP version.
        if self.dns is None:
            self.dns = CoreDns(self)

        if self.ip_version == 6:
            # The control plane has both families and prefers IPv4. An IPv6-only one would set this by itself.
            patch = json.dumps([{"op": "add", "path": "/spec/ipFamilies", "value": ["IPv6"]}])
            directory = self.overlay("ipv6", directory, patches=[{"target": {"kind": "Service"}, "patch": patch}])

        self.kubectl("apply", "--kustomize", self.manifests / directory)

    def overlay(self, name, base, **kustomization):
        """Writes an overlay for a directory of the manifests, and returns its path."""
        directory = self.logs / "overlays" / name
        directory.mkdir(parents=True, exist_ok=True)
        resource = os.path.relpath(self.manifests / base, directory)
        (directory / "kustomization.yaml").write_text(json.dumps({"resources": [resource], **kustomization}))
        return directory

    def edit(self, file, old, new):
        """Replaces text in this scenario's copy of the manifests."""
        path = self.manifests / file
        text = path.read_text()
        assert old in text, f"{file} doesn't contain {old!r}"
        path.write_text(text.replace(old, new))

    def copy_for(self, application, directory, original):
        """Copies a directory of the manifests for another application, and returns the copy's path."""
        copy = self.manifests / application
        copy.mkdir()
        for file in (self.manifests / directory).glob("*.*"):
            text = file.read_text().replace(original, application)
            (copy / file.name.replace(original, application)).write_text(text)
        return copy

    def set_secret(self, name, key):
        """Creates or replaces a Secret with a random value."""
        url = f"{self.url}/secrets/{name}"
        secret = {"metadata": {"name": name}, "stringData": {key: secrets.token_hex(24)}}
        if any(existing["metadata"]["name"] == name for existing in self.get("secrets")["items"]):
            self.plane.request("PUT", url, secret)
        else:
            self.plane.request("POST", f"{self.url}/secrets", secret)

    def get(self, path):
        return self.plane.request("GET", f"{self.url}/{path}")

    def start_client(self):
        """Starts a pod that knows nothing of cluster-host, and returns its container."""
        manifest = json.loads((APPS / "client.json").read_text())
        manifest["spec"]["nodeName"] = self.nodes.for_client
        wait_for("the default service account", lambda: self.has_account("default"))
        self.plane.request("POST", f"{self.url}/pods", manifest)

        [pod] = self.wait_for_pods("client", 1)
        return pod.applications[0]

    def has_account(self, name):
        return any(account["metadata"]["name"] == name for account in self.get("serviceaccounts")["items"])

    def pods(self, prefix):
        """Returns the pods whose name begins like this, unless they are terminating or dead."""
        return [pod for pod in self.nodes.pods() if pod.name.startswith(prefix) and not pod.ending.is_set()]

    def wait_for(self, what, condition):
        """Waits for a condition, but gives up as soon as the lab itself has failed."""

        def checked():
            assert not self.background_errors, "the lab's kubelet has failed"
            return condition()

        result = wait_for(what, checked)
        self.log(f"done waiting for {what}")
        return result

    def wait_for_pods(self, prefix, count):
        def are_ready():
            pods = self.pods(prefix)
            return len(pods) == count and all(pod.is_ready for pod in pods)

        self.wait_for(f"{count} ready pods of {prefix}", are_ready)

        # The lab restarts no container for its liveness probe, so check here that the probe works.
        pods = self.pods(prefix)
        for pod in pods:
            assert all(container.probe("livenessProbe") for container in pod.containers), f"{pod} isn't live"
        return pods

    def wait_for_replacement(self, old_pods, prefix):
        """Waits for the end of a rollout, and returns the new pods."""
        self.wait_for(f"the old pods of {prefix} to stop", lambda: all(pod.gone.is_set() for pod in old_pods))
        return self.wait_for_pods(prefix, len(old_pods))

    def roll(self, kind, name):
        """Replaces the pods of a workload in a rolling update, and returns the new ones."""
        old_pods = self.pods(name)
        self.kubectl("rollout", "restart", f"{kind}/{name}")
        return self.wait_for_replacement(old_pods, name)

    def log(self, text):
        with open(self.logs / "timeline.log", "a") as timeline:
            print(f"{timestamp()} {time.monotonic() - self.started:6.1f} {text}", file=timeline)

    def report(self, figure):
        """Adds a line to the scenario's result."""
        self.log(figure)
        self.figures.append(figure)

    def in_background(self, function, *arguments):
        """Runs a function in a thread. If it fails, so does the scenario."""

        def guarded():
            try:
                function(*arguments)
            except Exception:
                if not self.closed.is_set():
                    self.background_errors.append(traceback.format_exc())

        threading.Thread(target=guarded, daemon=True).start()

    def pull(self, reference):
        return self.images.get(reference) or self.registry.pull(reference)

    def new_link(self):
        return network.Link(self.number, next(self.host_numbers), self.ip_version)

    def enforce_policies(self):
        with self.policy_lock:
            url = f"/apis/networking.k8s.io/v1/namespaces/{self.namespace}/networkpolicies"
            policies = self.plane.request("GET", url)["items"]
            pods = [pod for pod in self.nodes.pods() if not pod.gone.is_set()]
            network.enforce_policies(self.namespace, policies, pods)


def container_patch(deployment, container):
    """Returns an entry for an overlay's `patches` that changes one container of a Deployment."""
    patch = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": deployment},
        "spec": {"template": {"spec": {"containers": [container]}}},
    }
    return {"patch": json.dumps(patch)}
