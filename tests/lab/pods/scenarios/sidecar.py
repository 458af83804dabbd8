"""The Kustomize component, which adds the sidecar to a workload in any language."""

import json

from tests.lab.pods.scenarios.rollouts import assert_rollout_stops
from tests.lab.pods.traffic import Traffic, open_ports
from tests.lab.processes import run

HTTP_PORT = 8080


def adding_and_removing_the_component_fails_no_request(cluster):
    cluster.set_secret("cluster-host", "secret")
    plain = cluster.manifests / "plain"
    plain.mkdir()
    (plain / "web.yaml").write_text((cluster.manifests / "sidecar-example/web.yaml").read_text())
    (plain / "kustomization.yaml").write_text("resources: [web.yaml]")

    cluster.apply(plain)
    pods = cluster.wait_for_pods("web", 3)
    client = cluster.start_client()

    with Traffic(client, HTTP_PORT, "web") as traffic:
        cluster.apply("sidecar-example")
        pods = cluster.wait_for_replacement(pods, "web")
        wait_for_members(cluster, pods)
        assert open_ports(client, pods[0], [HTTP_PORT, 4445, 7950]) == [HTTP_PORT]

        cluster.apply(plain)
        pods = cluster.wait_for_replacement(pods, "web")
        assert not any(pod.sidecars for pod in pods)
    traffic.assert_no_failures()


def rollout_behind_a_blocking_network_policy_stops(cluster):
    cluster.set_secret("cluster-host", "secret")
    cluster.apply("sidecar-example")
    old_pods = cluster.wait_for_pods("web", 3)

    with Traffic(cluster.start_client(), HTTP_PORT, "web") as traffic:
        without_detector = json.dumps([{"op": "remove", "path": "/spec/ingress/1"}])
        cluster.kubectl("patch", "networkpolicy", "web", "--type=json", "--patch", without_detector)
        cluster.kubectl("rollout", "restart", "deployment/web")
        assert_rollout_stops(cluster, "web", old_pods, "serving peers")

        # With the shipped policy back, the rollout continues by itself.
        cluster.apply("sidecar-example")
        wait_for_members(cluster, cluster.wait_for_replacement(old_pods, "web"))
    traffic.assert_no_failures()


SCENARIOS = [adding_and_removing_the_component_fails_no_request, rollout_behind_a_blocking_network_policy_stops]


def wait_for_members(cluster, pods):
    """Waits until each pod's sidecar shows exactly these pods as up."""
    expected = {f"web@{pod.address}" for pod in pods}

    def members_up(pod):
        [sidecar] = pod.sidecars
        members = json.loads(run(*sidecar.command("cluster-host", "members", "--json")))["members"]
        return {member["name"] for member in members if member["state"] == "up"}

    for pod in pods:
        cluster.wait_for(f"all members to be up at {pod}", lambda: members_up(pod) == expected)
