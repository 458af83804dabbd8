"""Restarts examples/cache under continuous requests, which neither the clients nor the cache ever retry.

The clients ask machine 0, which forwards to the owners on the other machines. Nothing but libcluster tells it which
of them can answer.
"""

import http.client
import itertools
from contextlib import ExitStack, closing, contextmanager

from tests.lab.clock import PATIENCE_SECONDS, now, repeating, wait_for
from tests.lab.library.fleet import Fleet
from tests.lab.network import address

PORT = 8080
MACHINES = range(4)
RESTARTS = [1, 2, 3] * 6
CLIENTS = 8
PAUSE_SECONDS = 0.01


def test(programs):
    with Fleet(len(MACHINES), programs / "cache-example", PORT, [address(0)], r"instances=(\d+)") as fleet:
        # The clients' threads inherit this namespace.
        fleet.network.machines[0].enter()
        fleet.start(*MACHINES)
        fleet.wait_for_cluster(MACHINES)

        with Traffic().running() as traffic:
            for machine in RESTARTS:
                restart(fleet, traffic, machine, fleet.stop)
        print(f"cache: {traffic.summary()} in {len(RESTARTS)} restarts")
        assert not traffic.failures, traffic.failures[:10]

        with Traffic().running() as control:
            for kills, machine in enumerate(RESTARTS, start=1):
                restart(fleet, control, machine, fleet.kill)
                if control.failures:
                    break
        print(f"cache, control: {control.summary()} by SIGKILL number {kills}")
        assert control.failures, "not even SIGKILL fails a request, so this test proves nothing"


def restart(fleet, traffic, machine, stop):
    traffic.wait_for_answer(machine)
    stop(machine)
    fleet.start(machine)
    fleet.wait_for_cluster(MACHINES)
    traffic.wait_for_answer(machine)


class Traffic:
    def __init__(self):
        self.numbers = itertools.count()
        self.successes = []
        self.failures = []

    @contextmanager
    def running(self):
        with ExitStack() as clients:
            for _ in range(CLIENTS):
                clients.enter_context(repeating(self.request, PAUSE_SECONDS))
            yield self

    def request(self):
        # A new key is a cache miss, which keeps the request in flight for a while.
        number = next(self.numbers)
        sent_at = now()
        try:
            with closing(http.client.HTTPConnection(address(0), PORT, timeout=PATIENCE_SECONDS)) as connection:
                connection.request("GET", f"/keys/key-{number}")
                response = connection.getresponse()
                body = response.read().decode().strip()
        except (OSError, http.client.HTTPException) as error:
            self.failures.append(repr(error))
            return

        value, _, owner = body.partition(" from ")
        if response.status == 200 and value == f"KEY-{number}":
            self.successes.append((sent_at, owner))
        else:
            self.failures.append(f"{response.status} {body}")

    def wait_for_answer(self, machine):
        since = now()
        wanted = f"{address(machine)}:{PORT}"
        wait_for(
            f"an answer from {wanted}", lambda: any(at > since and owner == wanted for at, owner in self.successes)
        )

    def summary(self):
        return f"{len(self.failures)} of {len(self.failures) + len(self.successes)} requests failed"
