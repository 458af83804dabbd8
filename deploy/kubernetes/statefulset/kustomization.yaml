# Turns the quick start into a StatefulSet. Its nodes are named after their pods, so a name survives a new address.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: { kind: Deployment, name: shop }
  options: { allowKindChange: true }
  patch: |
    - { op: replace, path: /kind, value: StatefulSet }
    - { op: add, path: /spec/serviceName, value: shop-nodes }
    - { op: add, path: /spec/podManagementPolicy, value: Parallel }
    - { op: test, path: /spec/template/spec/containers/0/env/3/name, value: RELEASE_NODE }
    - op: replace
      path: /spec/template/spec/containers/0/env/3/value
      value: shop@$(POD_NAME).shop-nodes.$(POD_NAMESPACE).svc.cluster.local
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: { name: NODE_NAME_MODE, value: hostname }
