"""What the kubelet does for a pod: volumes, variables, sidecars, probes, restarts and graceful termination."""

import base64
import http.client
import json
import re
import socket
import subprocess
import threading
import time
from datetime import datetime, timezone
from pathlib import Path

from tests.lab.pods.control_plane import API_PORT, AUTHORITY, ApiError
from tests.lab.pods.images import PYTHON
from tests.lab.pods.network import ROUTER
from tests.lab.processes import start

RUNTIME = Path(__file__).with_name("runtime.py")

# Kubernetes allows a probe 1 s by default, but its pods don't share two cores with the control plane.
PROBE_TIMEOUT_SECONDS = 5


class Pod:
    def __init__(self, cluster, manifest):
        self.cluster = cluster
        self.metadata = manifest["metadata"]
        self.spec = manifest["spec"]
        self.name = self.metadata["name"]
        self.labels = self.metadata.get("labels", {})
        self.node = self.spec["nodeName"]
        self.url = f"{cluster.url}/pods/{self.name}"
        self.directory = Path("/run/pods") / self.metadata["uid"]

        self.link = cluster.new_link()
        self.address = self.link.address

        self.sidecars = [Container(self, spec) for spec in self.spec.get("initContainers", [])]
        self.applications = [Container(self, spec) for spec in self.spec["containers"]]
        self.containers = self.sidecars + self.applications

        # The first is set when the pod begins to terminate, and the second once it has stopped or lost power.
        self.ending = threading.Event()
        self.gone = threading.Event()

        self.status_lock = threading.Lock()
        self.reported_status = None
        self.is_kept_unready = False

    def __repr__(self):
        return f"{self.name} ({self.address} on {self.node})"

    @property
    def is_ready(self):
        return not self.is_kept_unready and all(container.is_ready for container in self.containers)

    def keep_unready(self, is_kept):
        """Reports the pod as unready whatever its probes say, as a readiness gate does."""
        self.is_kept_unready = is_kept
        self.report()

    def start(self):
        (self.directory / "root").mkdir(parents=True)
        self.write_name_files()
        for volume in self.spec.get("volumes", []):
            self.write_volume(volume)

        self.cluster.enforce_policies()
        self.report()

        for sidecar in self.sidecars:
            assert sidecar.spec.get("restartPolicy") == "Always", "the lab runs no ordinary init containers"
            self.cluster.in_background(sidecar.supervise)
            while not sidecar.has_started:
                if self.ending.wait(0.1):
                    return

        for application in self.applications:
            self.cluster.in_background(application.supervise)

    def write_name_files(self):
        domain = f"{self.cluster.namespace}.svc.cluster.local"
        resolver = [
            f"search {domain} svc.cluster.local cluster.local",
            f"nameserver {self.cluster.dns.link.address}",
            "options ndots:5",
        ]
        (self.directory / "resolv.conf").write_text("\n".join(resolver) + "\n")

        full_name = f"{self.name}.{self.spec['subdomain']}.{domain}" if "subdomain" in self.spec else ""
        (self.directory / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {full_name} {self.name}\n")

    def write_volume(self, volume):
        match volume:
            case {"emptyDir": _}:
                files = {}
            case {"configMap": {"name": name}}:
                files = self.cluster.get(f"configmaps/{name}")["data"]
            case {"secret": {"secretName": name}}:
                files = self.read_secret(name)
            case {"projected": _}:
                files = self.service_account_files()
            case _:
                raise NotImplementedError(f"the lab can't mount {volume}")

        directory = self.volume(volume["name"])
        directory.mkdir(parents=True)
        directory.chmod(0o777)
        for name, text in files.items():
            (directory / name).write_text(text)

    def volume(self, name):
        return self.directory / "volumes" / name

    def read_secret(self, name):
        data = self.cluster.get(f"secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def service_account_files(self):
        url = f"{self.cluster.url}/serviceaccounts/{self.spec['serviceAccountName']}/token"
        token = self.cluster.plane.request("POST", url, {"spec": {}})["status"]["token"]
        return {"token": token, "ca.crt": AUTHORITY.read_text(), "namespace": self.cluster.namespace}

    def field(self, path):
        """Returns a value of the downward API."""
        if path == "status.podIP":
            return self.address
        if entry := re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path):
            return self.metadata.get(entry[1], {}).get(entry[2], "")
        return self.metadata[path.removeprefix("metadata.")]

    def report(self, phase="Running"):
        """Sends the pod's status to the API server if it has changed."""
        with self.status_lock:
            is_ready = self.is_ready
            if self.gone.is_set() or self.reported_status == (phase, is_ready):
                return
            self.reported_status = (phase, is_ready)
            self.cluster.log(f"{self} is {phase}, {'ready' if is_ready else 'not ready'}")

            status = {
                "phase": phase,
                "podIP": self.address,
                "podIPs": [{"ip": self.address}],
                "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": timestamp()}],
            }
            self.update("PATCH", f"{self.url}/status", {"status": status})

    def terminate(self, grace_seconds):
        self.cluster.log(f"{self} is terminating")
        deadline = time.monotonic() + grace_seconds
        for container in self.applications + self.sidecars:
            container.stop(deadline)

        self.report("Succeeded")
        self.gone.set()
        self.link.remove()
        self.update("DELETE", self.url, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def update(self, method, url, body):
        try:
            self.cluster.plane.request(method, url, body)
        except ApiError as error:
            # The pod may have been deleted or replaced in the meantime.
            if error.status not in (404, 409):
                raise

    def kill(self):
        """Ends all containers at once, without telling the API server."""
        self.gone.set()
        self.ending.set()
        for container in self.containers:
            container.kill()

    def http_get(self, port, path):
        """Returns the status and the body of a response, or None and the error."""
        connection = http.client.HTTPConnection(self.address, port, timeout=PROBE_TIMEOUT_SECONDS)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return None, str(error)
        finally:
            connection.close()


class Container:
    def __init__(self, pod, spec):
        self.pod = pod
        self.spec = spec
        self.log = pod.cluster.logs / f"{pod.name}.{spec['name']}.log"
        self.process = None
        self.starts = 0
        self.has_started = False
        self.passes_probe = False
        self.start_lock = threading.Lock()

    @property
    def is_running(self):
        return self.process is not None and self.process.poll() is None

    @property
    def is_ready(self):
        return self.passes_probe and self.is_running

    def supervise(self):
        """Runs the container until its pod ends. Like the kubelet, it delays each restart but the first."""
        while True:
            command = self.command()
            with self.start_lock:
                if self.pod.ending.is_set():
                    return
                self.process = start(self.log, *command)
                self.starts += 1

            self.follow_probes()
            self.passes_probe = False
            self.pod.report()
            self.pod.ending.wait(1 if self.starts == 1 else 10)

    def follow_probes(self):
        """Returns when the container has exited."""
        while self.is_running and not self.probe("startupProbe"):
            self.pause(self.spec["startupProbe"]["periodSeconds"])
        self.has_started = True

        settings = self.spec.get("readinessProbe", {"periodSeconds": 10})
        failures = 0
        while self.is_running:
            if self.probe("readinessProbe"):
                failures = 0
                self.passes_probe = True
            else:
                failures += 1
                if failures >= settings["failureThreshold"]:
                    self.passes_probe = False

            self.pod.report()
            self.pause(settings["periodSeconds"])

    def pause(self, seconds):
        """Sleeps, but no longer than the container runs."""
        try:
            self.process.wait(max(0, seconds))
        except subprocess.TimeoutExpired:
            pass

    def probe(self, kind):
        match self.spec.get(kind):
            case None:
                return True
            case {"httpGet": {"port": port, "path": path}}:
                status, _ = self.pod.http_get(self.port_number(port), path)
                return status is not None and status < 400
            case {"tcpSocket": {"port": port}}:
                try:
                    socket.create_connection((self.pod.address, self.port_number(port)), PROBE_TIMEOUT_SECONDS).close()
                    return True
                except OSError:
                    return False
            case other:
                raise NotImplementedError(f"the lab can't run the probe {other}")

    def port_number(self, port):
        if isinstance(port, int):
            return port
        return next(entry["containerPort"] for entry in self.spec["ports"] if entry.get("name") == port)

    def stop(self, deadline):
        with self.start_lock:
            if not self.is_running:
                return

        if hook := self.spec.get("lifecycle", {}).get("preStop"):
            self.pause(hook["sleep"]["seconds"])

        self.process.terminate()
        self.pause(deadline - time.monotonic())
        self.kill()

    def kill(self):
        with self.start_lock:
            if self.process:
                self.process.kill()
                self.process.wait()

    def command(self, *program):
        """Returns the command line that runs the container, or another program in it, as `kubectl exec` does."""
        pod = self.pod
        image = pod.cluster.pull(self.spec["image"])
        security = {**pod.spec["securityContext"], **self.spec["securityContext"]}

        mounts = {
            **image.mounts,
            "/dev": "/dev",
            "/etc/hosts": pod.directory / "hosts",
            "/etc/resolv.conf": pod.directory / "resolv.conf",
        }
        for mount in self.spec.get("volumeMounts", []):
            mounts[mount["mountPath"]] = pod.volume(mount["name"])

        description = {
            "command": program or self.spec.get("command", image.entrypoint) + self.spec.get("args", []),
            "environment": self.environment(image),
            "network": pod.link.namespace,
            "hostname": pod.name,
            "root": pod.directory / "root",
            "mounts": mounts,
            "is_read_only": security.get("readOnlyRootFilesystem", False),
            "user": security["runAsUser"],
            "group": security.get("runAsGroup", 0),
        }
        return [PYTHON, "-BS", RUNTIME, json.dumps(description, default=str)]

    def environment(self, image):
        declared = {}
        for variable in self.spec.get("env", []):
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    value = self.pod.field(path)
                case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                    value = self.pod.read_secret(name)[key]
                case _:
                    # A reference works only for a variable that is declared earlier.
                    value = re.sub(r"\$\((\w+)\)", lambda found: declared.get(found[1], found[0]), variable["value"])
            declared[variable["name"]] = value

        return {
            "PATH": "/usr/bin:/bin",
            "HOME": "/",
            "HOSTNAME": self.pod.name,
            "KUBERNETES_SERVICE_HOST": ROUTER[self.pod.cluster.ip_version],
            "KUBERNETES_SERVICE_PORT": str(API_PORT),
            **image.environment,
            **declared,
        }


def timestamp():
    return datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
