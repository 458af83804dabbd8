# Anyone may send requests, but only the application's own pods can reach Erlang distribution.
# The kubelet's probes are always allowed. To scrape metrics, open port 4445 to Prometheus.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop
spec:
  podSelector:
    matchLabels: { app: shop }
  ingress:
  - ports:
    - { port: 4000 }
  - from:
    - podSelector:
        matchLabels: { app: shop }
    ports:
    - { port: 4369 }                  # epmd
    - { port: 9000 }                  # Erlang distribution
    - { port: 7950 }                  # the failure detector
    - { port: 7950, protocol: UDP }
