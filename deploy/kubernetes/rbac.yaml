apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop
---
# What the strategy `kubernetes` needs. Both objects are named after the application, so that another one in the same
# namespace doesn't replace them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shop-discovery
rules:
- apiGroups: ["discovery.k8s.io"]
  resources: ["endpointslices"]
  verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shop-discovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shop-discovery
subjects:
- kind: ServiceAccount
  name: shop
