# The running daemons apply a change within a minute, without a restart of the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-cluster
data:
  cluster.toml: |
    cluster = "shop"
    # For the failure detector. A NetworkPolicy has to allow port 7950 for UDP and TCP between the pods.
    secret = { env = "RELEASE_COOKIE" }

    [node]
    name = "shop@${POD_IP}"

    [topologies.shop]
    strategy = "kubernetes"
    config = { kubernetes_node_basename = "shop", kubernetes_service_name = "shop-nodes" }
    connect = { erlang = { cookie_env = "RELEASE_COOKIE" } }
