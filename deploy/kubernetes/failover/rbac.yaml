apiVersion: v1
kind: ServiceAccount
metadata:
  name: watcher
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: watcher-discovery
rules:
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: watcher-discovery
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: watcher-discovery }
subjects:
- { kind: ServiceAccount, name: watcher }
