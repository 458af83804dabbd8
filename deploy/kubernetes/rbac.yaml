apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop
---
# Permissions that the strategy kubernetes needs.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: cluster-host
rules:
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: cluster-host
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-host
subjects:
- kind: ServiceAccount
  name: shop
  namespace: store
