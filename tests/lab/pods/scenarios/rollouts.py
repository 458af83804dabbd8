"""What all broken rollouts have in common."""

from tests.lab.clock import holds

PROBE_PORT = 4445

# Without `require_peer`, a pod stops waiting for its topologies after 10 s. This leaves time for several probes more.
STUCK_SECONDS = 18


def assert_rollout_stops(cluster, name, old_pods, reason):
    """Checks that the first new pod stays unready for this reason, and that no old pod is touched."""

    def new_pods():
        return [pod for pod in cluster.pods(name) if pod not in old_pods]

    [new_pod] = cluster.wait_for("a new pod", new_pods)

    def gives_the_reason():
        assert not new_pod.is_ready, f"{new_pod} is ready"
        status, body = new_pod.http_get(PROBE_PORT, "/ready")
        return status == 503 and reason in body

    # Otherwise, the pod could be unready only because its application is slow to start.
    [application] = new_pod.applications
    cluster.wait_for("the new pod's application", lambda: application.has_started)
    cluster.wait_for(f"/ready to say {reason!r}", gives_the_reason)

    def is_stuck():
        old_pods_serve = all(pod.is_ready and not pod.ending.is_set() for pod in old_pods)
        return old_pods_serve and new_pods() == [new_pod] and not new_pod.is_ready

    holds("the old pods are ready, and the new one is not", is_stuck, STUCK_SECONDS)
    assert gives_the_reason()
    cluster.report(f"/ready of the new pod: {new_pod.http_get(PROBE_PORT, '/ready')[1].strip()}")

    status = cluster.kubectl("rollout", "status", f"deployment/{name}", "--watch=false")
    assert "1 out of 3 new replicas have been updated" in status, status
