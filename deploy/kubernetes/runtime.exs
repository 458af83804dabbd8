import Config

# Outside Kubernetes, as in `mix test`, there is nothing to discover.
if namespace = System.get_env("POD_NAMESPACE") do
  config :cluster_host,
    cluster: namespace,
    failure_detector: true,
    # Pods that can't join stall the rollout. That costs a Deployment at most `maxUnavailable`
    # pods, and a StatefulSet one. Don't add `min_members`, or the pods would wait for each other.
    ready: [require_peer: true],
    state: [directory: "/tmp/cluster_host"],
    api: [probe_listen: "[::]:4445"],
    topologies: [
      shop: [
        strategy: "kubernetes",
        config: [
          kubernetes_node_basename: "shop",
          kubernetes_service_name: "shop-nodes",
          mode: System.get_env("NODE_NAME_MODE", "ip")
        ]
      ]
    ]
end
