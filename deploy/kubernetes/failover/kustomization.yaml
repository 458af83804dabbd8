# Two watchers that answer DNS queries with the live pods of this namespace's Services. The pods need ../sidecar.
# List your Services in cluster.toml, apply this directory, and add the output of stub-zone.sh to CoreDNS.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- rbac.yaml
- services.yaml
- networkpolicy.yaml
- statefulset.yaml
configMapGenerator:
- name: watcher
  files: [cluster.toml]
