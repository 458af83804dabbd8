"""A scenario's nodes. They register, renew their leases, run the pods that are bound to them, and can lose power."""

import time

from tests.lab.pods.kubelet import Pod, timestamp

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"

# The kubelet's default. Kubernetes counts the 50 s until a node is unreachable from the last renewal.
LEASE_RENEWAL_SECONDS = 10


class Nodes:
    def __init__(self, cluster):
        self.cluster = cluster
        self.plane = cluster.plane

        # The scheduler uses the three workers. The client has its own node, which never fails.
        self.for_client = f"{cluster.namespace}-client"
        workers = [f"{cluster.namespace}-worker-{number}" for number in (1, 2, 3)]
        self.alive = [self.for_client, *workers]

        self.pods_by_uid = {}

    def start(self):
        for node in self.alive:
            self.register(node)

        self.cluster.in_background(self.renew_leases)
        self.cluster.in_background(self.run_pods)

    def pods(self):
        """Returns all pods that have ever started."""
        return list(self.pods_by_uid.values())

    def power_off(self, node):
        """Makes a node and its pods fall silent, and returns the time at which they did."""
        pods = [pod for pod in self.pods() if pod.node == node and not pod.gone.is_set()]
        self.cluster.log(f"{node} loses power, with {pods}")
        self.alive.remove(node)

        moment = time.monotonic()
        for pod in pods:
            pod.link.go_silent()
        for pod in pods:
            pod.kill()
        return moment

    def register(self, node):
        labels = {
            "scenario": self.cluster.namespace,
            "kubernetes.io/hostname": node,
            "topology.kubernetes.io/zone": "a",
        }
        capacity = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": timestamp()}
        manifest = {
            "metadata": {"name": node, "labels": labels},
            "spec": {"unschedulable": node == self.for_client},
            "status": {"capacity": capacity, "allocatable": capacity, "conditions": [ready]},
        }
        self.plane.request("POST", "/api/v1/nodes", manifest)
        self.plane.request("POST", LEASES, {"metadata": {"name": node}, "spec": {"renewTime": timestamp()}})

    def renew_leases(self):
        while not self.cluster.closed.wait(LEASE_RENEWAL_SECONDS):
            for node in list(self.alive):
                self.plane.request("PATCH", f"{LEASES}/{node}", {"spec": {"renewTime": timestamp()}})

    def run_pods(self):
        for event in self.plane.watch(f"{self.cluster.url}/pods"):
            if self.cluster.closed.is_set():
                return

            manifest = event["object"]
            metadata = manifest["metadata"]
            if manifest["spec"].get("nodeName") not in self.alive:
                continue

            pod = self.pods_by_uid.get(metadata["uid"])
            if pod is None:
                pod = Pod(self.cluster, manifest)
                self.pods_by_uid[metadata["uid"]] = pod
                self.cluster.in_background(pod.start)

            if "deletionTimestamp" in metadata and not pod.ending.is_set():
                pod.ending.set()
                self.cluster.in_background(pod.terminate, metadata["deletionGracePeriodSeconds"])
