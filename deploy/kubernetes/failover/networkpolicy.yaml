apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: watcher
spec:
  podSelector:
    matchLabels: { cluster-host/workload: watcher }
  ingress:
  # DNS. Any pod can get the same answers through CoreDNS.
  - ports:
    - { port: 8600 }
    - { port: 8600, protocol: UDP }
  # The failure detector, for the namespace's sidecars.
  - from:
    - podSelector:
        matchExpressions:
        - { key: cluster-host/workload, operator: Exists }
    ports:
    - { port: 7950 }
    - { port: 7950, protocol: UDP }
