# Apply these manifests with: kubectl apply -k deploy/kubernetes
# Replace "shop" with the name of your application. Set the namespace here, and in the RoleBinding in rbac.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: store
resources:
- rbac.yaml
- configmap.yaml
- service.yaml
- deployment.yaml
