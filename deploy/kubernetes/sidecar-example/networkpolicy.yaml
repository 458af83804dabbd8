# If the application already has a NetworkPolicy, add only the second rule to it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: web
spec:
  podSelector:
    matchLabels: { app: web }
  ingress:
  - ports:
    - { port: 8080 }
  # The failure detector, for the namespace's sidecars and watchers.
  - from:
    - podSelector:
        matchExpressions:
        - { key: cluster-host/workload, operator: Exists }
    ports:
    - { port: 7950 }
    - { port: 7950, protocol: UDP }
