"""Failover through watchers behind a CoreDNS stub zone. The control is the ClusterIP Service, in the same run."""

import json
import time

from tests.lab.clock import holds
from tests.lab.pods.cluster import container_patch
from tests.lab.pods.scenarios.rollouts import PROBE_PORT, STUCK_SECONDS
from tests.lab.pods.traffic import Traffic
from tests.lab.processes import run, start

HTTP_PORT = 8080
SERVICE = "web"

# The two names get different requests at slightly different times, so their failures can't be exactly equal.
EXTRA_FAILURES_MAX = 3


def power_loss_ends_ten_times_sooner_than_with_a_service(cluster):
    client, name = deploy(cluster)
    watcher_nodes = {pod.node for pod in cluster.pods("watcher")}
    victims = [pod for pod in cluster.pods("web") if pod.node not in watcher_nodes]
    assert victims, "the scheduler has put every pod next to a watcher"

    measure_power_loss(cluster, client, name, victims[0])


def losing_a_watchers_node_fails_no_lookup(cluster):
    client, name = deploy(cluster)
    watcher_nodes = {pod.node for pod in cluster.pods("watcher")}
    assert len(watcher_nodes) == 2, "both watchers are on one node"

    # The worst case: an instance dies too, so the remaining watcher has to notice that on its own.
    victims = [pod for pod in cluster.pods("web") if pod.node in watcher_nodes]
    assert victims, "the scheduler has put no pod next to a watcher"

    measure_power_loss(cluster, client, name, victims[0])


def losing_a_watcher_fails_no_lookup_but_losing_both_does(cluster):
    client, name = deploy(cluster)

    with Traffic(client, HTTP_PORT, name) as traffic:
        for watcher in cluster.pods("watcher"):
            [container] = watcher.applications

            # Retries could hide the first restart, which is quick. The kubelet delays the second one by 10 s.
            for starts in (2, 3):
                container.kill()
                cluster.wait_for(f"{watcher} to restart", lambda: container.starts == starts and watcher.is_ready)
            traffic.wait_for_more(30)

        cluster.roll("statefulset", "watcher")
    report_lookups(traffic, name)
    traffic.assert_no_failures()

    with Traffic(client, HTTP_PORT, SERVICE, name) as traffic:
        watchers = cluster.pods("watcher")
        cluster.kubectl("scale", "statefulset/watcher", "--replicas=0")
        cluster.wait_for("the watchers to stop", lambda: all(pod.gone.is_set() for pod in watchers))
        stopped = time.monotonic()

    # As the guide says, nothing is cached, and the Service is unaffected.
    assert all(request.lookup_seconds is None for request in traffic.requests(name, stopped))
    assert not traffic.failures(SERVICE)


def update_to_a_watcher_that_reaches_nobody_stops(cluster):
    client, name = deploy(cluster)
    [first] = cluster.pods("watcher-0")
    [second] = cluster.pods("watcher-1")

    with Traffic(client, HTTP_PORT, name) as traffic:
        # The sidecars ignore a daemon of another cluster, just like one with another secret.
        cluster.edit("failover/cluster.toml", 'cluster = "${POD_NAMESPACE}"', 'cluster = "another"')
        cluster.apply("failover")

        cluster.wait_for("the second watcher to stop", second.gone.is_set)
        [successor] = cluster.wait_for("its successor", lambda: cluster.pods("watcher-1"))
        cluster.wait_for("its probe to fail", lambda: successor.http_get(PROBE_PORT, "/ready")[0] == 503)

        def is_stuck():
            return not successor.is_ready and not first.ending.is_set()

        holds("the first watcher stays, and the new one isn't ready", is_stuck, STUCK_SECONDS)
    traffic.assert_no_failures()


def rolling_update_fails_no_more_requests_than_with_a_service(cluster):
    client, name = deploy(cluster)
    old_pods = cluster.pods("web")

    events = cluster.logs / "events.log"
    [watcher] = cluster.pods("watcher-0")[0].applications
    follower = start(events, *watcher.command("cluster-host", "events", "--follow", "--json"))

    try:
        with Traffic(client, HTTP_PORT, SERVICE, name) as traffic:
            traffic.wait_for_answers(name, cluster.roll("deployment", "web"))
    finally:
        follower.kill()
    compare_failures(traffic, name)

    # A planned stop must never look like a failure.
    members = [json.loads(line).get("member") for line in events.read_text().splitlines()]
    for pod in old_pods:
        states = {member["state"] for member in members if member and member["name"] == f"web@{pod.address}"}
        assert "leaving" in states and "down" not in states, f"{pod} was {states}"


def rolling_update_works_with_ipv6(cluster):
    cluster.ip_version = 6
    cluster.edit("failover/cluster.toml", 'listen = "${POD_IP}:8600"', 'listen = "[${POD_IP}]:8600"')
    rolling_update_fails_no_more_requests_than_with_a_service(cluster)


def blue_green_switch_is_as_fast_as_with_a_service(cluster):
    cluster.set_secret("cluster-host", "secret")
    for color in ("blue", "green"):
        labels = [{"pairs": {"color": color}, "includeSelectors": True}]
        cluster.apply(cluster.overlay(color, "sidecar-example", nameSuffix=f"-{color}", labels=labels))
    cluster.wait_for_pods("web", 6)

    cluster.kubectl("expose", "deployment/web-blue", "--name", SERVICE, "--port", HTTP_PORT)
    name = deploy_watchers(cluster)

    with Traffic(cluster.start_client(), HTTP_PORT, SERVICE, name) as traffic:
        for old, new in [("blue", "green"), ("green", "blue")]:
            # The comparison below needs a last answer from the old color, even if the switch takes effect instantly.
            for host in traffic.hosts:
                traffic.wait_for_answers(host, cluster.pods(f"web-{old}"))

            selector = {"spec": {"selector": {"color": new}}}
            switched = time.monotonic()
            cluster.plane.request("PATCH", f"{cluster.url}/services/{SERVICE}", selector)
            for host in traffic.hosts:
                traffic.wait_for_answers(host, cluster.pods(f"web-{new}"))

            # Long enough to notice an old color that lingers until it's pruned.
            traffic.wait_for_more(60)

            control = last_answer(traffic, SERVICE, f"web-{old}") - switched
            ours = last_answer(traffic, name, f"web-{old}") - switched
            cluster.report(f"last answer of {old}: after {ours:.1f} s, and {control:.1f} s with the Service")
            assert ours < control + 3
    compare_failures(traffic, name)


def last_pod_serves_while_it_drains(cluster):
    # Long enough for a failing readiness probe to take the pod out of its Service.
    drain_seconds = 15
    container = {"name": "web", "lifecycle": {"preStop": {"sleep": {"seconds": drain_seconds}}}}
    changes = {"replicas": [{"name": "web", "count": 1}], "patches": [container_patch("web", container)]}
    client, name = deploy(cluster, cluster.overlay("single", "sidecar-example", **changes), replicas=1)
    [pod] = cluster.pods("web")

    with Traffic(client, HTTP_PORT, SERVICE, name) as traffic:
        drain_ends = time.monotonic() + drain_seconds
        cluster.kubectl("scale", "deployment/web", "--replicas=0")
        cluster.wait_for("the pod to stop", pod.gone.is_set)

    # Afterwards, nothing is left to answer through either name.
    traffic.results = [request for request in traffic.results if request.sent < drain_ends - 1]
    compare_failures(traffic, name)


def one_pair_of_watchers_serves_two_applications(cluster):
    config = (cluster.manifests / "failover/cluster.toml").read_text()
    topology = config[config.index("[topologies.web]") :]
    cluster.edit("failover/cluster.toml", topology, topology + topology.replace("web", "cart"))

    cluster.images["registry.example/cart:1.0.0"] = cluster.pull("registry.example/web:1.0.0")
    cluster.set_secret("cluster-host", "secret")
    cluster.apply("sidecar-example")
    cluster.apply(cluster.copy_for("cart", "sidecar-example", "web"))
    pods = {application: cluster.wait_for_pods(application, 3) for application in ("web", "cart")}

    deploy_watchers(cluster)
    names = {application: dns_name(cluster, application) for application in pods}

    with Traffic(cluster.start_client(), HTTP_PORT, *names.values()) as traffic:
        # A new pod is ready only if the second application has left the first one's permission alone.
        cluster.kubectl("scale", "deployment/web", "--replicas=4")
        pods["web"] = cluster.wait_for_pods("web", 4)
        for application, name in names.items():
            traffic.wait_for_answers(name, pods[application])
    traffic.assert_no_failures()

    for application, name in names.items():
        assert all(request.pod.startswith(application) for request in traffic.requests(name))


SCENARIOS = [
    power_loss_ends_ten_times_sooner_than_with_a_service,
    losing_a_watchers_node_fails_no_lookup,
    losing_a_watcher_fails_no_lookup_but_losing_both_does,
    update_to_a_watcher_that_reaches_nobody_stops,
    rolling_update_fails_no_more_requests_than_with_a_service,
    rolling_update_works_with_ipv6,
    blue_green_switch_is_as_fast_as_with_a_service,
    last_pod_serves_while_it_drains,
    one_pair_of_watchers_serves_two_applications,
]


def deploy(cluster, directory="sidecar-example", replicas=3):
    """Follows the guide. Returns the client, and the name under which the watchers serve the application."""
    cluster.set_secret("cluster-host", "secret")
    cluster.apply(directory)
    cluster.wait_for_pods("web", replicas)

    name = deploy_watchers(cluster)
    return cluster.start_client(), name


def deploy_watchers(cluster):
    cluster.apply("failover")
    stub_zone = run(cluster.manifests / "failover/stub-zone.sh", cluster.namespace, env=cluster.plane.environment)
    cluster.dns.add_stub_zone(stub_zone)
    cluster.wait_for_pods("watcher", 2)
    return dns_name(cluster, "web")


def dns_name(cluster, application):
    return f"{application}.service.{cluster.namespace}.cluster.internal"


def measure_power_loss(cluster, client, name, victim):
    def kubernetes_has_noticed():
        [ready] = cluster.get(f"pods/{victim.name}")["status"]["conditions"]
        return ready["status"] != "True"

    with Traffic(client, HTTP_PORT, SERVICE, name) as traffic:
        for host in traffic.hosts:
            traffic.wait_for_answers(host, [victim])

        power_lost = cluster.nodes.power_off(victim.node)
        cluster.wait_for("Kubernetes to notice the dead node", kubernetes_has_noticed)
        traffic.wait_for_more(30)

    def last_failure(host):
        return max((request.sent - power_lost for request in traffic.failures(host)), default=0)

    control = last_failure(SERVICE)
    ours = last_failure(name)
    cluster.report(f"last failed request: after {ours:.1f} s, and {control:.1f} s with the Service")
    for host in traffic.hosts:
        cluster.report(traffic.summary(host))
    report_lookups(traffic, name)

    assert control > 30, "the Service recovered before Kubernetes could have noticed, so the lab is wrong"
    assert ours <= 0.1 * control
    assert all(request.lookup_seconds is not None for request in traffic.requests(name)), "a lookup failed"


def report_lookups(traffic, name):
    requests = traffic.requests(name)
    durations = [request.lookup_seconds for request in requests if request.lookup_seconds is not None]
    slow = [seconds for seconds in durations if seconds > 1]
    traffic.cluster.report(
        f"lookups: {len(requests) - len(durations)} of {len(requests)} failed, "
        f"{len(slow)} took over a second, and the slowest took {max(durations):.1f} s"
    )


def compare_failures(traffic, name):
    for host in traffic.hosts:
        traffic.cluster.report(traffic.summary(host))

    # A control that fails too would excuse anything.
    control = traffic.failures(SERVICE)
    assert len(control) <= EXTRA_FAILURES_MAX, control[:5]

    ours = traffic.failures(name)
    assert len(ours) <= len(control) + EXTRA_FAILURES_MAX, ours[:5]


def last_answer(traffic, host, prefix):
    return max(request.sent for request in traffic.requests(host) if request.pod and request.pod.startswith(prefix))
