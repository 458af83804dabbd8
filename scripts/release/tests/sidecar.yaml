# Erlang nodes with the image as their sidecar, for test_image.py.
apiVersion: v1
kind: ServiceAccount
metadata: { name: shop }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: shop-discovery }
rules:
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: shop-discovery }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: shop-discovery }
subjects:
- { kind: ServiceAccount, name: shop, namespace: store }
---
apiVersion: v1
kind: Service
metadata: { name: shop-nodes }
spec:
  clusterIP: None                       # headless: it only lists the pods
  selector: { app: shop }
  ports:
  - { name: epmd, port: 4369 }          # a NetworkPolicy has to allow this port and the ports of the nodes
---
apiVersion: v1
kind: ConfigMap
metadata: { name: shop-cluster }
data:
  cluster.toml: |
    secret = { env = "RELEASE_COOKIE" }    # for the failure detector: port 7950, UDP and TCP

    [node]
    name = "shop@${POD_IP}"

    [topologies.shop]
    strategy = "kubernetes"
    config = { kubernetes_node_basename = "shop", kubernetes_service_name = "shop-nodes" }
    connect = { erlang = { cookie_env = "RELEASE_COOKIE" } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: shop }
spec:
  replicas: 3
  selector: { matchLabels: { app: shop } }
  template:
    metadata: { labels: { app: shop } }
    spec:
      serviceAccountName: shop
      initContainers:
      - name: cluster-host
        image: registry.example/cluster-host:0.4.0
        restartPolicy: Always           # a sidecar: it starts before the application, and ends after it
        env: &names
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: RELEASE_DISTRIBUTION, value: name }
        - { name: RELEASE_NODE, value: shop@$(POD_IP) }
        - { name: RELEASE_COOKIE, valueFrom: { secretKeyRef: { name: shop, key: cookie } } }
        volumeMounts:
        - { name: cluster, mountPath: /etc/cluster-host }
      containers:
      - name: shop
        image: registry.example/shop:1.0.0
        env: *names
      volumes:
      - { name: cluster, configMap: { name: shop-cluster } }
