"""The quick start: an Elixir release with the package."""

import re

from tests.lab import ROOT
from tests.lab.pods.cluster import container_patch
from tests.lab.pods.images import APPS
from tests.lab.pods.scenarios.rollouts import assert_rollout_stops
from tests.lab.pods.traffic import Traffic, open_ports
from tests.lab.processes import run

HTTP_PORT = 4000


def quick_start_forms_a_cluster_next_to_another_application(cluster):
    shop_pods = deploy(cluster)
    wait_for_mesh(cluster, shop_pods)

    # Without this file, a restart of the daemon would make the pod prove again that it can join.
    assert (shop_pods[0].volume("tmp") / "cluster_host/was-ready").exists()

    # As in the guide. It needs a port of its own next to the node's.
    output = run(*shop_pods[0].applications[0].command("/app/bin/shop", "rpc", "IO.inspect(Node.list())"))
    assert all(f"shop@{pod.address}" in output for pod in shop_pods[1:]), output

    cart_pods = deploy(cluster, "cart", cluster.copy_for("cart", ".", "shop"))
    wait_for_mesh(cluster, cart_pods, "cart@{pod.address}")

    # Other pods can send requests, and nothing else.
    client = cluster.start_client()
    assert open_ports(client, shop_pods[0], [HTTP_PORT, 4369, 4445, 7950, 9000]) == [HTTP_PORT]

    # The new pods would stay unready if the second application had taken the first one's permission.
    with Traffic(client, HTTP_PORT, "shop", "cart") as traffic:
        wait_for_mesh(cluster, cluster.roll("deployment", "shop"))
    traffic.assert_no_failures()


def quick_start_forms_a_cluster_with_ipv6(cluster):
    cluster.ip_version = 6
    cluster.edit("deployment.yaml", "# - { name: ERL_AFLAGS", "- { name: ERL_AFLAGS")
    wait_for_mesh(cluster, deploy(cluster))


def pods_that_await_each_other_get_through_a_cold_start(cluster):
    """As in the guide's "Wait for the other pods"."""
    options = 'readiness: true, node: [service: "shop", port: 4000],'
    cluster.edit("runtime.exs", "failure_detector: true,", f"failure_detector: true, {options}")

    pods = deploy(cluster)
    wait_for_mesh(cluster, pods)

    def lists_all(pod):
        status, body = pod.http_get(HTTP_PORT, "/endpoints")
        return status == 200 and set(body.split()) == {f"{other.address}:{HTTP_PORT}" for other in pods}

    cluster.wait_for("each pod to have all three as endpoints", lambda: all(map(lists_all, pods)))
    assert all(pod.applications[0].starts == 1 for pod in pods), "a pod gave up waiting, and was restarted"


def stateful_set_keeps_its_names_through_a_rollout(cluster):
    cluster.edit("kustomization.yaml", "# components:", "components:")
    node_name = f"shop@{{pod.name}}.shop-nodes.{cluster.namespace}.svc.cluster.local"

    pods = deploy(cluster)
    assert sorted(pod.name for pod in pods) == ["shop-0", "shop-1", "shop-2"]
    wait_for_mesh(cluster, pods, node_name)

    with Traffic(cluster.start_client(), HTTP_PORT, "shop") as traffic:
        wait_for_mesh(cluster, cluster.roll("statefulset", "shop"), node_name)
    traffic.assert_no_failures()


def rollout_without_permission_stops(cluster):
    old_pods = deploy(cluster)

    with Traffic(cluster.start_client(), HTTP_PORT, "shop") as traffic:
        cluster.kubectl("delete", "rolebinding", "shop-discovery")
        cluster.kubectl("rollout", "restart", "deployment/shop")
        assert_rollout_stops(cluster, "shop", old_pods, "denied")

        # The old pods may connect the stuck one too, because their watches outlast the permission.
        names = {f"shop@{pod.address}" for pod in old_pods}
        for pod in old_pods:
            assert connected_nodes(pod) >= names - {f"shop@{pod.address}"}

        # With the permission back, the rollout continues by itself.
        cluster.apply(".")
        wait_for_mesh(cluster, cluster.wait_for_replacement(old_pods, "shop"))
    traffic.assert_no_failures()


def rollout_with_another_cookie_stops_unless_it_is_a_new_cluster(cluster):
    old_pods = deploy(cluster)

    with Traffic(cluster.start_client(), HTTP_PORT, "shop") as traffic:
        cluster.set_secret("shop", "cookie")
        cluster.kubectl("rollout", "restart", "deployment/shop")
        assert_rollout_stops(cluster, "shop", old_pods, "serving peers")
        wait_for_mesh(cluster, old_pods)

        guide = (ROOT / "docs/guides/kubernetes.md").read_text()
        addition = re.search(r"# Change the cookie\n.*?```yaml\n(.*?)```", guide, re.DOTALL)[1]
        cluster.edit("kustomization.yaml", "resources:", f"{addition}resources:")
        cluster.apply(".")
        wait_for_mesh(cluster, cluster.wait_for_replacement(old_pods, "shop"))
    traffic.assert_no_failures()


def migration_from_pods_without_the_package_completes(cluster):
    """The old pods are like those with libcluster: Erlang nodes on a random port, with no daemon."""
    old_image = "registry.example/shop:0.9.0"
    cluster.images[old_image] = cluster.registry.elixir_image(APPS / "shop/config/runtime.exs")

    # As the guide says, the NetworkPolicy has to wait until all nodes use the fixed port.
    cluster.edit("kustomization.yaml", "- networkpolicy.yaml", "")

    container = {
        "name": "shop",
        "image": old_image,
        "readinessProbe": None,
        "env": [{"name": "ELIXIR_ERL_OPTIONS", "$patch": "delete"}],
    }
    before = cluster.overlay("before", ".", patches=[container_patch("shop", container)])
    add_image_and_cookie(cluster, "shop", ".")
    cluster.apply(before)
    old_pods = cluster.wait_for_pods("shop", 3)

    with Traffic(cluster.start_client(), HTTP_PORT, "shop") as traffic:
        cluster.apply(".")
        cluster.wait_for("a new pod to connect to an old one", lambda: any(map(connected_nodes, old_pods)))
        wait_for_mesh(cluster, cluster.wait_for_replacement(old_pods, "shop"))
    traffic.assert_no_failures()


SCENARIOS = [
    rollout_without_permission_stops,
    rollout_with_another_cookie_stops_unless_it_is_a_new_cluster,
    quick_start_forms_a_cluster_next_to_another_application,
    stateful_set_keeps_its_names_through_a_rollout,
    migration_from_pods_without_the_package_completes,
    quick_start_forms_a_cluster_with_ipv6,
    pods_that_await_each_other_get_through_a_cold_start,
]


def deploy(cluster, name="shop", directory="."):
    add_image_and_cookie(cluster, name, directory)
    cluster.apply(directory)
    return cluster.wait_for_pods(name, 3)


def add_image_and_cookie(cluster, name, directory):
    image = cluster.registry.elixir_image(cluster.manifests / directory / "runtime.exs")
    cluster.images[f"registry.example/{name}:1.0.0"] = image
    cluster.set_secret(name, "cookie")


def wait_for_mesh(cluster, pods, node_name="shop@{pod.address}"):
    """Waits until each pod is connected to all the others, and to nothing else."""

    def is_connected(pod):
        return connected_nodes(pod) == {node_name.format(pod=other) for other in pods if other is not pod}

    cluster.wait_for(f"a full mesh of {pods}", lambda: all(map(is_connected, pods)))


def connected_nodes(pod):
    status, body = pod.http_get(HTTP_PORT, "/nodes")
    return set(body.split()) if status == 200 else None
