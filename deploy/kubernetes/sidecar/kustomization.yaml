# Adds cluster-host to the only Deployment or StatefulSet of a kustomization. ../sidecar-example shows how to use it.
#
# There is no NetworkPolicy here, because none suits every workload: one for port 7950 alone would cut off an
# application that has no policy yet, and a wider one would undo yours. The example has one to start from.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- discovery.yaml
configMapGenerator:
- name: WORKLOAD-sidecar
  files: [cluster.toml]
patches:
- path: container.yaml
  target: { group: apps }

# Everything is named after the workload, so several applications can share a namespace.
replacements:
- source: { group: apps, fieldPath: spec.template.spec.serviceAccountName }
  targets:
  - select: { kind: RoleBinding, name: WORKLOAD-discovery }
    fieldPaths: [subjects.0.name]
- source: { group: apps, fieldPath: metadata.name }
  targets:
  - select: { group: apps }
    fieldPaths:
    - spec.template.metadata.labels.cluster-host/workload
    - spec.template.spec.volumes.[name=cluster-host-config].configMap.name
    options: { delimiter: "-" }
  - select: { kind: Service, name: WORKLOAD-nodes }
    fieldPaths: [metadata.name, metadata.labels.cluster-host/workload, spec.selector.cluster-host/workload]
    options: { delimiter: "-" }
  - select: { kind: RoleBinding, name: WORKLOAD-discovery }
    fieldPaths: [metadata.name, roleRef.name]
    options: { delimiter: "-" }
  - select: { kind: Role, name: WORKLOAD-discovery }
    options: { delimiter: "-" }
  - select: { kind: ConfigMap, name: WORKLOAD-sidecar }
    options: { delimiter: "-" }
