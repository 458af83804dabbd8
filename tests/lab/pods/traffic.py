"""Requests from the client pod, and their results."""

import json
import subprocess
import threading
import time
from dataclasses import dataclass

from tests.lab.pods.images import PYTHON
from tests.lab.processes import run


@dataclass
class Request:
    host: str
    # On the monotonic clock, which the lab shares with its pods.
    sent: float
    # None if the lookup failed.
    lookup_seconds: float | None = None
    # The pod that answered, or else the error.
    pod: str | None = None
    error: str | None = None


class Traffic:
    """Sends ten requests a second to each host, while its `with` block runs.

    The block begins once each host answers reliably. Results from before then don't count.
    """

    def __init__(self, client, port, *hosts):
        self.cluster = client.pod.cluster
        self.command = client.command(PYTHON, "-BS", "/app/client.py", str(port), *hosts)
        self.hosts = hosts
        self.results = []
        self.began = 0

    def __enter__(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen(self.command, **pipes, text=True, start_new_session=True)
        self.reader = threading.Thread(target=self.read_results, daemon=True)
        self.reader.start()

        try:
            self.wait_until_steady()
        except Exception:
            self.process.kill()
            raise

        self.began = time.monotonic()
        return self

    def __exit__(self, error_type, *_):
        try:
            # The effects of the last step may still be to come.
            if error_type is None:
                self.wait_for_more(20)
        finally:
            # The client finishes its requests in flight.
            self.process.stdin.close()
            self.reader.join()

        assert self.process.wait() == 0, "the client has crashed"

    def read_results(self):
        with open(self.cluster.logs / "requests.log", "a", buffering=1) as log:
            for line in self.process.stdout:
                request = Request(**json.loads(line))
                self.results.append(request)
                print(f"{request.sent - self.cluster.started:6.1f} {request}", file=log)

    def wait_until_steady(self):
        def is_steady(host):
            latest = self.requests(host)[-20:]
            return len(latest) == 20 and all(request.pod for request in latest)

        self.cluster.wait_for(f"steady answers from {self.hosts}", lambda: all(map(is_steady, self.hosts)))

    def wait_for_more(self, count):
        now = time.monotonic()
        self.cluster.wait_for(
            f"{count} more requests", lambda: all(len(self.requests(host, now)) >= count for host in self.hosts)
        )

    def wait_for_answers(self, host, pods):
        """Waits until each of the pods has answered a new request."""
        now = time.monotonic()
        names = {pod.name for pod in pods}
        self.cluster.wait_for(
            f"answers of {pods} through {host}", lambda: names <= {request.pod for request in self.requests(host, now)}
        )

    def requests(self, host, since=None):
        since = since or self.began
        return [request for request in list(self.results) if request.host == host and request.sent >= since]

    def failures(self, host):
        return [request for request in self.requests(host) if request.error]

    def summary(self, host):
        return f"{host}: {len(self.failures(host))} of {len(self.requests(host))} requests failed"

    def assert_no_failures(self):
        for host in self.hosts:
            self.cluster.report(self.summary(host))
            assert not self.failures(host), self.failures(host)[:5]


def open_ports(container, pod, ports):
    """Returns those of a pod's TCP ports to which a container can connect."""
    output = run(*container.command(PYTHON, "-BS", "/app/open_ports.py", pod.address, *map(str, ports)))
    return [int(port) for port in output.split()]
