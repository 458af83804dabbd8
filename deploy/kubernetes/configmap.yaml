# The running daemons apply a change within a minute, without a restart of the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-cluster
data:
  cluster.toml: |
    cluster = "shop"

    [node]
    name = "shop@${POD_IP}"

    # A NetworkPolicy has to allow port 7950 for UDP and TCP between the pods.
    [failure_detector]
    secret = { env = "RELEASE_COOKIE" }

    [topologies.shop]
    strategy = "kubernetes"
    config = { kubernetes_node_basename = "shop", kubernetes_service_name = "shop-nodes" }
    connect = { erlang = { cookie_env = "RELEASE_COOKIE" } }
