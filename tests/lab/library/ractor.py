"""Takes examples/ractor through dead machines, restarts and replacements."""

from tests.lab.clock import now, wait_for
from tests.lab.library.fleet import Fleet
from tests.lab.network import address

PORT = 9000
MACHINES = (0, 1, 2)
# The victim's name sorts in the middle, so it dials one survivor, and the other dials it.
VICTIM = 1
SURVIVORS = (0, 2)
SPARE = 3
# Generous for a busy machine, but far below the quarter of an hour that TCP takes.
DEATH_SECONDS_MAX = 30


def test(programs):
    with open_fleet(programs) as fleet:
        print(f"ractor: formed, and dropped a dead machine's actors after {form_and_lose_a_machine(fleet):.2f} s")

        for name, stop in (("a restart", fleet.stop), ("a crash", fleet.kill)):
            stop(VICTIM)
            start_and_greet(fleet, VICTIM, name)

        # The new process may arrive while the survivors still have their sessions with the old one.
        with fleet.network.isolated(VICTIM):
            fleet.kill(VICTIM)
        start_and_greet(fleet, VICTIM, "a crash whose last packets were lost")

        with fleet.network.isolated(VICTIM):
            start_and_greet(fleet, SPARE, "a replacement at another address")


def death_seconds(programs):
    with open_fleet(programs) as fleet:
        return form_and_lose_a_machine(fleet)


def open_fleet(programs):
    return Fleet(SPARE + 1, programs / "ractor-example", PORT, [address(0)], r"^workers: (\d+)")


def form_and_lose_a_machine(fleet):
    """Returns how long the survivors kept the actors of a machine whose packets were dropped. It's back afterwards."""
    fleet.start(*MACHINES)
    wait_for_greetings(fleet, VICTIM, since=0)

    with fleet.network.isolated(VICTIM):
        died_at = now()
        dropped_at = fleet.wait_for_cluster(SURVIVORS, DEATH_SECONDS_MAX)
    wait_for_greetings(fleet, VICTIM, since=dropped_at)
    return dropped_at - died_at


def start_and_greet(fleet, machine, occasion):
    started_at = now()
    fleet.start(machine)
    formed_at = wait_for_greetings(fleet, machine, since=started_at)
    print(f"ractor: formed again {formed_at - started_at:.2f} s after {occasion}")


def wait_for_greetings(fleet, machine, since):
    """Waits until a machine's actor has exchanged messages with each survivor's, and no other actors are left."""

    def has_greeted(sender, receiver):
        greeting = f"hello from worker-{PORT}@{address(sender)}\n"
        return any(at > since and greeting in line for at, line in fleet.lines[receiver])

    wait_for(
        f"greetings to and from {address(machine)}",
        lambda: all(has_greeted(machine, other) and has_greeted(other, machine) for other in SURVIVORS),
    )
    return fleet.wait_for_cluster((*SURVIVORS, machine))
