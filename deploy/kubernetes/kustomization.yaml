# An Elixir release with the package cluster_host. docs/guides/kubernetes.md walks you through it.
# Replace "shop" with the name of your application in these files, and add runtime.exs to your config/runtime.exs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- rbac.yaml
- service.yaml
- networkpolicy.yaml
- deployment.yaml
# For node names that survive a restart, turn the Deployment into a StatefulSet:
# components: [statefulset]
