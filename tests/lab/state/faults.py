"""Checks what clients and hooks see while a disk hangs, and when daemons are killed on a slow one."""

import json
import random
import threading
import time
from contextlib import suppress
from signal import SIGKILL, SIGTERM

from tests.lab.state.daemon import HANGS

STOPS = 10


def hung_disk(site):
    """Drains and deaths reach DNS and hooks while the disk hangs, and the commands say that nothing is saved"""
    documents = site.directory / "documents"
    daemon = site.member(hook(documents))
    drained, killed, _survivor = [site.member() for _ in range(3)]
    site.wait_until("the instances", lambda: daemon.instances_in_dns() == 4)
    epoch = daemon.get("/v1/members")["epoch"]

    daemon.set_sync_seconds(HANGS)
    drained.command("drain")
    site.wait_until("the drain", lambda: daemon.instances_in_dns() == 3)
    killed.stop(SIGKILL)
    site.wait_until("the death", lambda: daemon.instances_in_dns() == 2)
    assert daemon.get("/v1/members")["epoch"] == epoch, "the disk has cost the clients a resync"
    site.wait_until("the hook", lambda: replay(read_events(documents)) == daemon.members())

    for words, code in [(["attributes", "a=b"], 0), (["drain"], 0), (["drain", "--cancel"], 0), (["hold"], 1)]:
        result = daemon.command(*words)
        assert result.returncode == code and "isn't saved" in result.stderr, result
    assert daemon.instances_in_dns() == 1
    assert "the disk did not respond" in daemon.command("status").stdout

    daemon.set_sync_seconds(0)
    # The command still exits with 1, because the survivor serves on the same machine.
    site.wait_until("the hold to be saved", lambda: "isn't saved" not in daemon.command("hold").stderr)
    site.wait_until("the warning", lambda: "disk is slow" in daemon.command("status").stdout)
    daemon.stop(SIGKILL)
    daemon.start()
    site.wait_until("the restored hold", lambda: "maintenance" in daemon.members()["web@127.0.0.1"]["attributes"])


def random_stops(site):
    """Whenever a daemon on a slow disk is killed, its client and its hook end up with its members"""
    documents = site.directory / "documents"
    site.member()
    lasting = ["db@10.1.0.100"]
    daemon = site.member(site.write_list(lasting) + hook(documents), service=None)
    events = follow(site, daemon)

    def agree():
        members = daemon.members()
        return members.keys() >= set(lasting) and replay(events) == members == replay(read_events(documents))

    site.wait_until("the first members", agree)
    for stop in range(STOPS):
        daemon.set_sync_seconds(random.choice([0.1, 0.4, 1.2]))
        # Members join through the seed and through the list, where `jobs` also come and go.
        site.member()
        for change in range(random.randint(1, 4)):
            lasting.append(f"db@10.1.{stop}.{change + 1}")
            site.write_list([*lasting, f"jobs@10.2.{stop}.{change + 1}"])
            time.sleep(random.uniform(0, 0.4))

        daemon.stop(SIGTERM if stop % 4 == 1 else SIGKILL)
        daemon.start()
        # Otherwise, the next kill may come before the daemon has recovered from this stop.
        if stop % 2 == 0:
            site.wait_until(f"the members after stop {stop}", agree)

    site.wait_until("the last members", agree)
    by_cursor = {}
    for event in events + read_events(documents):
        if event["type"] != "resync":
            assert by_cursor.setdefault(event["cursor"], event) == event, f"{event['cursor']} means two events"


def hook(file):
    script = """document=$(cat) && printf '%s\\n' "$document" >> "$0" """
    return f'[[on_event]]\nname = "all"\ncommand = {json.dumps(["sh", "-c", script, str(file)])}\n'


def read_events(documents):
    """Returns a hook's events without the repeated ones, as a receiver that keeps track of IDs would."""
    events = {}
    for line in documents.read_text().splitlines():
        # A kill can cut a document short.
        with suppress(ValueError):
            document = json.loads(line)
            events.setdefault(document["id"], document["data"])
    return list(events.values())


def follow(site, daemon):
    """Returns a list that receives a daemon's events, from a client that reconnects right away."""
    events = []
    has_ended = threading.Event()
    site.callback(has_ended.set)

    def read():
        while not has_ended.wait(0.005):
            query = f"?since={events[-1]['cursor']}" if events else ""
            with suppress(OSError):
                for data in daemon.stream(f"/v1/events{query}"):
                    events.append(json.loads(data))

    threading.Thread(target=read, daemon=True).start()
    return events


def replay(events):
    """Returns the members that events lead to. Fails if any but `jobs` leave on the way."""
    members = {}
    for event in list(events):
        alive = {name for name in members if not name.startswith("jobs@")}
        if event["type"] == "resync":
            members = {member["name"]: member for member in event["members"]}
        elif event["member"]:
            members[event["node"]] = event["member"]
        else:
            members.pop(event["node"], None)
        assert alive <= members.keys(), f"{alive - members.keys()} left with the {event['type']} {event['cursor']}"
    return members
