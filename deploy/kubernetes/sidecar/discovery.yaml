# Lists only the pods that have the sidecar. While you add it, new pods therefore don't wait for the old ones.
apiVersion: v1
kind: Service
metadata:
  name: WORKLOAD-nodes
  labels: { cluster-host/workload: WORKLOAD }
spec:
  clusterIP: None
  selector: { cluster-host/workload: WORKLOAD }
  ports:
  - { name: detector, port: 7950 }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: WORKLOAD-discovery
rules:
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: WORKLOAD-discovery
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: WORKLOAD-discovery }
subjects:
- { kind: ServiceAccount, name: ACCOUNT }
