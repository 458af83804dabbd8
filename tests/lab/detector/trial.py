"""One run of a case with one set-up: the phases that the cases share, and the result."""

import itertools
import socket
from contextlib import ExitStack

from tests.lab.clock import now
from tests.lab.detector import steps
from tests.lab.detector.cluster import NodeError
from tests.lab.detector.setups import APPLICATION_PORT, Daemon

# The limits are several times the usual durations, so that a busy machine does not fail a test.
FORMATION_SECONDS_MAX = 30
DETECTOR_SECONDS_MAX = 10
# Time between two rounds of requests to the daemons.
REQUEST_INTERVAL_SECONDS = 0.5
SETTLE_SECONDS = 3
EXAMPLES_MAX = 3


class Trial:
    """A case prepares `setup` and `network`, calls `form`, causes its fault, and ends with `death`."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.setup = cluster.setup
        self.network = cluster.network
        self.nodes = cluster.nodes
        self.victim = cluster.nodes[-1]
        # Only daemons have `explain` and metrics, and only their times have a limit.
        self.has_daemons = isinstance(cluster.setup, Daemon)
        self.resources = ExitStack()
        self.problems = []
        self.missing = 0
        self.death_began = None
        self.death_seconds = None

    def run(self, scenario):
        """Returns the result. The case has passed if `problems` is empty."""
        try:
            with self.resources:
                scenario(self)
        except NodeError as error:
            self.problems.append(str(error))
        false_downs = [down for down in self.cluster.downs if not self.is_caused_by_death(down)]
        pairs = [(down.observer, down.subject) for down in false_downs]
        self.require(not pairs, f"{len(pairs)} false `down` ({self.examples(pairs)})")
        return dict(false_downs=len(pairs), missing=self.missing, seconds=self.death_seconds, problems=self.problems)

    def is_caused_by_death(self, down):
        is_late = self.death_began is not None and down.time >= self.death_began
        return is_late and self.victim in (down.observer, down.subject)

    def require(self, condition, problem):
        if not condition:
            self.problems.append(problem)

    def start_applications(self):
        """Opens a port on each node. The kernel accepts and holds its connections."""
        for node in self.nodes:
            with self.network.inside(node):
                self.resources.enter_context(socket.create_server(("", APPLICATION_PORT), backlog=1024))

    def form(self):
        steps.start_all(self.cluster)
        self.wait_until_watched()
        self.cluster.wait(SETTLE_SECONDS)

    def wait_until_watched(self):
        """Waits until each node shows all others as up and `alive`. Otherwise, the case ends."""
        deadline = now() + FORMATION_SECONDS_MAX
        while any(self.missing_pairs()) and now() < deadline:
            self.cluster.wait(REQUEST_INTERVAL_SECONDS)
        if now() >= deadline and (pairs := list(self.missing_pairs())):
            self.missing = len(pairs)
            raise NodeError(f"{len(pairs)} pairs are not up, or not `alive` ({self.examples(pairs)})")

    def missing_pairs(self):
        return (pair for pair in itertools.permutations(self.nodes, 2) if not self.is_watching(*pair))

    def is_watching(self, observer, subject):
        is_up = subject in self.cluster.up[observer]
        return is_up and (not self.has_daemons or self.setup.liveness(observer, subject) == "alive")

    def rest(self, seconds):
        self.cluster.wait(seconds)

    def death(self, fault=None, liveness="unreachable", seconds_max=DETECTOR_SECONDS_MAX):
        """Measures the time until all other nodes report the victim. The default fault is a power loss."""
        # A node that is already down would be reported in no time.
        self.wait_until_watched()
        self.cluster.note(f"the fault of {self.setup.name(self.victim)} begins")
        self.death_began = now()
        with (fault or self.network.isolated)(self.victim):
            if not fault:
                self.cluster.remove(self.victim)
            self.death_seconds = steps.time_until(
                self.cluster, self.death_began, steps.DEATH_SECONDS_MAX, lambda: not self.cluster.observers(self.victim)
            )
            unaware = [(observer, self.victim) for observer in self.cluster.observers(self.victim)]
            self.require(not unaware, f"the death is not reported ({self.examples(unaware)})")
            self.rest(steps.AFTERMATH_SECONDS)
            if self.has_daemons and not unaware:
                self.check_report(liveness, seconds_max)

    def check_report(self, liveness, seconds_max):
        self.require(self.death_seconds <= seconds_max, f"the report of the death takes more than {seconds_max} s")
        self.require(not self.cluster.observers(self.victim), "the dead node is up again")
        found = {str(self.setup.liveness(node, self.victim)) for node in self.nodes if node != self.victim}
        self.require(found == {liveness}, f"the dead node is {' and '.join(sorted(found))}, expected {liveness}")

    def examples(self, pairs):
        texts = [f"n{subject} at n{observer}" for observer, subject in pairs[:EXAMPLES_MAX]]
        return ", ".join(texts + ["…"] * (len(pairs) > EXAMPLES_MAX))
