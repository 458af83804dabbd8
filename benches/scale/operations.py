"""The operations that users call, by part."""

import time

from benches.scale.costs import Operation
from benches.scale.daemon import Daemon
from benches.scale.embedded import EmbeddedNode
from benches.scale.site import SERVICE, address
from benches.scale.sources import KubernetesDaemon
from tests.lab.clients import SOA, read_stream

MEMBER = f"app@{address(1)}"
# What the page asks for while it's open.
PAGE_REFRESH = ["/v1/members?service=", "/v1/status", "/v1/topologies", "/v1/daemon"]
LOOKUPS_MAX = 500
SUBSCRIBERS = 1_000


def reload(daemon: Daemon) -> int:
    daemon.command("reload")
    return 1


def change_long_list(daemon: Daemon) -> int:
    daemon.flip("long", index=2)
    return daemon.size


def change(daemon: Daemon) -> int:
    daemon.flip()
    return 1


def change_with_subscribers(daemon: Daemon) -> int:
    """On its one core, the daemon's CPU time is also the delay of the last subscriber."""
    streams = [daemon.stream("/v1/events?topology=short", client) for client in range(1, SUBSCRIBERS)]
    daemon.flip()
    for events in streams:
        next(data for data in events if b'"node_up"' in data or b'"node_down"' in data)
    return 1


def change_with_endpoint_stream(daemon: Daemon) -> int:
    lists = daemon.stream(f"/v1/endpoints/{SERVICE}?follow=true")
    daemon.flip()
    return len(next(lists))


def change_and_ask(daemon: Daemon) -> int:
    daemon.flip()
    daemon.ask(SERVICE)
    return 1


def change_and_scrape(daemon: Daemon) -> int:
    """The change is in the short list. One in the long list would have its hash read all names, by definition."""
    daemon.flip()
    return len(daemon.get("/metrics"))


def change_and_ask_serial(daemon: Daemon) -> int:
    daemon.flip()
    # The daemon changes the serial at most once a second.
    time.sleep(1)
    return daemon.ask(SERVICE, SOA)


def look_up(daemon: Daemon) -> int:
    lookups = min(daemon.size, LOOKUPS_MAX)
    daemon.site.resolver.answer(daemon.label, lookups)
    return lookups


def load_page(daemon: Daemon) -> int:
    return len(daemon.get("/", "/v1/plugins", *PAGE_REFRESH)) + len(next(read_stream(daemon.port, "/v1/events")))


def get(label: str, *paths: str) -> Operation:
    return Operation(label, "byte", lambda daemon: len(daemon.get(*paths)))


def commands(label: str, *lines: str) -> Operation:
    return Operation(label, "byte", lambda daemon: sum(len(daemon.command(*line.split())) for line in lines))


def reading_all(label: str, line: str) -> Operation:
    """For a command that reads the whole member list, however little it prints."""

    def run(daemon: Daemon) -> int:
        daemon.command(*line.format(config=daemon.config).split())
        return daemon.size

    return Operation(label, "member", run)


def call(label: str, item: str, operation: str, calls: int = 1) -> Operation:
    return Operation(label, item, lambda node: node.call(operation, calls), calls)


PARTS = {
    "lifecycle": [
        Operation("Start", "member", lambda daemon: daemon.restart(keeps_state=False)),
        Operation("Restart", "member", lambda daemon: daemon.restart(keeps_state=True)),
        Operation("Reload", "call", reload),
        Operation("Refusing a config, one error per ten members", "error", Daemon.refuse_config),
    ],
    "changes": [
        Operation("Rereading a list", "member", change_long_list),
        Operation("One change, streamed", "call", change),
        Operation(f"… to {SUBSCRIBERS:,} subscribers", "call", change_with_subscribers),
        Operation("… with a hook", "byte", lambda daemon: daemon.run_hook("hooked")),
        Operation("… with a debounced hook", "byte", lambda daemon: daemon.run_hook("debounced")),
        Operation("… with an endpoint stream", "byte", change_with_endpoint_stream),
        Operation("… and a DNS answer", "call", change_and_ask),
        Operation("… and a DNS serial", "call", change_and_ask_serial),
        Operation("… and a scrape", "byte", change_and_scrape),
    ],
    "dns": [
        Operation("DNS answer", "record", lambda daemon: daemon.ask(SERVICE)),
        Operation("DNS answer by tag", "record", lambda daemon: daemon.ask(f"canary.{SERVICE}")),
    ],
    "lookups": [Operation(f"Up to {LOOKUPS_MAX} host name lookups", "lookup", look_up)],
    "http": [
        get("`/v1/members`", "/v1/members", "/v1/members?state=up"),
        get("… by state and topology", "/v1/members?state=leaving", "/v1/members?topology=short"),
        get("… one, with its events", f"/v1/members/{MEMBER}", f"/v1/members/{MEMBER}/events"),
        get("`/v1/endpoints`", f"/v1/endpoints/{SERVICE}"),
        get("… by tag", f"/v1/endpoints/{SERVICE}?tag=canary"),
        get("`/v1/services`", "/v1/services"),
        get("`/v1/prometheus/targets`", f"/v1/prometheus/targets?service={SERVICE}"),
        get("`/healthz`, `/ready`", "/healthz", "/ready"),
        get("`/metrics`", "/metrics"),
        Operation("Loading the page", "byte", load_page),
        get("Refreshing the page", *PAGE_REFRESH),
    ],
    "commands": [
        commands("`members`", "members"),
        commands("`status`", "status --json"),
        commands("`services --tag`", f"services {SERVICE} --tag canary"),
        commands("`explain`", f"explain {MEMBER}"),
        commands("`wait --service`", "wait --members 1 --service local"),
        commands("`topologies`, `hooks`, `ready`", "topologies", "hooks", "ready"),
        commands("`drain`, `attributes`", "drain", "drain --cancel", "attributes zone=eu-1"),
        reading_all("`explain ADDRESS`", f"explain {address(1)}"),
        reading_all("`events`", "events"),
        reading_all("`doctor`", "doctor --config {config}"),
    ],
    "isolated": [Operation("Rereading a list in a plugin process", "member", change_long_list)],
    "kubernetes": [
        Operation("Start with Kubernetes", "member", lambda daemon: daemon.restart(keeps_state=False)),
        Operation("One change, watched", "call", KubernetesDaemon.change_pod),
    ],
    "rust": [
        Operation("Rust: start", "member", EmbeddedNode.restart),
        Operation("`endpoints`", "endpoint", lambda node: node.call("endpoints", 1), is_cold=True),
        call("`members`, `explain`", "call", "explain", calls=100),
        call("`set_attribute`, watched", "call", "change", calls=100),
    ],
    "elixir": [
        Operation("Elixir: start", "member", EmbeddedNode.restart),
        call("`members`", "member", "members"),
        Operation("`endpoints`", "endpoint", lambda node: node.call("endpoints", 1), is_cold=True),
        call("`await_members`, 200 ms", "call", "await_members"),
        call("`set_attributes`, subscribed", "call", "change", calls=10),
        call("`watch` and exit, once per member", "watcher", "watchers"),
        call("Ten changes in 1 s, to 50 queries for 300 instances", "call", "queries"),
    ],
}
