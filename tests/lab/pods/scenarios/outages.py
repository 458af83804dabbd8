"""Which Erlang connections close in the quick start, when pods are cut off, replaced or deleted."""

import time

from tests.lab.clock import now, repeating, wait_for
from tests.lab.pods.scenarios.elixir import HTTP_PORT, connected_nodes, deploy, wait_for_mesh

# Long enough for a list to reach the pods, or for `global` to react to a closed connection.
SETTLE_SECONDS = 4


def brief_outage_beside_an_unready_pod_closes_no_connection(cluster):
    pods = deploy_four(cluster)
    *ready, unready = pods
    unready.keep_unready(True)
    time.sleep(SETTLE_SECONDS)

    for number in range(1, cluster.outages + 1):
        link = ready[number % len(ready)].link
        link.go_silent()
        time.sleep(3)
        link.come_back()

        time.sleep(SETTLE_SECONDS)
        assert_no_losses(pods, f"outage {number}")
    cluster.report(f"No connection closed in {cluster.outages} outages of 3 s beside an unready pod.")


def pod_that_turns_unready_in_an_outage_closes_no_connection(cluster):
    pods = deploy_four(cluster)
    *others, victim = pods

    for number in range(1, cluster.outages + 1):
        # A real kubelet needs three failed probes, 2 s apart. The lab's are more patient.
        victim.link.go_silent()
        time.sleep(6)
        victim.keep_unready(True)
        time.sleep(9)
        victim.link.come_back()
        victim.keep_unready(False)

        cluster.wait_for_pods("shop", len(pods))
        wait_for_calls(cluster, victim, others)
        time.sleep(SETTLE_SECONDS)
        assert_no_losses(pods, f"outage {number}")
    cluster.report(f"No connection closed while a pod was cut off for 15 s, {cluster.outages} times.")


def only_terminating_pods_lose_connections(cluster):
    deploy_four(cluster)

    # A pod that is terminating after the request may have been the reason, so it doesn't count.
    def check():
        lost = {pod: losses(pod) for pod in cluster.pods("shop") if pod.is_ready}
        staying = {f"shop@{pod.address}" for pod in cluster.pods("shop")}
        for pod, nodes in lost.items():
            assert pod.ending.is_set() or not staying & set(nodes or []), f"{pod} has lost {nodes}"

    with repeating(check, 0.2):
        pods = cluster.roll("deployment", "shop")
        wait_for_mesh(cluster, pods)

    # The worst case for a deleted pod: its machine is dead, so it can't close its own connections.
    victim = pods[0]
    survivors = [pod for pod in pods if pod.node != victim.node]
    cluster.nodes.power_off(victim.node)
    deleted = now()
    cluster.plane.request("DELETE", victim.url)

    def is_disconnected():
        return all(f"shop@{victim.address}" not in connected_nodes(pod) for pod in survivors)

    # Erlang's own tick would take at least 45 s.
    wait_for("the dead pod's connections to close", is_disconnected, seconds=30, poll_seconds=0.05)
    cluster.report(f"A deleted pod whose machine was dead was disconnected after {now() - deleted:.1f} s.")


SCENARIOS = [
    pod_that_turns_unready_in_an_outage_closes_no_connection,
    brief_outage_beside_an_unready_pod_closes_no_connection,
    only_terminating_pods_lose_connections,
]


def deploy_four(cluster):
    deploy(cluster)
    cluster.kubectl("scale", "deployment/shop", "--replicas=4")
    pods = cluster.wait_for_pods("shop", 4)
    wait_for_mesh(cluster, pods)
    return pods


def wait_for_calls(cluster, pod, others):
    """Waits until a pod's connections carry data again. Otherwise, Erlang's tick would add the outages up."""
    expected = {f"shop@{other.address}" for other in others}
    cluster.wait_for(f"the calls of {pod}", lambda: set(pod.http_get(HTTP_PORT, "/calls")[1].split()) == expected)


def assert_no_losses(pods, occasion):
    """Checks that these pods have never lost a connection to each other.

    Whether one closed connection makes `global` split the ready pods depends on timing, so any of them counts.
    """
    names = {f"shop@{pod.address}" for pod in pods}
    for pod in pods:
        lost = losses(pod)
        assert lost is not None and not names & set(lost), f"after {occasion}, {pod} has lost {lost}"


def losses(pod):
    status, body = pod.http_get(HTTP_PORT, "/losses")
    return body.split() if status == 200 else None
