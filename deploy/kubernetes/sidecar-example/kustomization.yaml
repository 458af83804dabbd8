# web.yaml stands for an application that you already run, in any language. The rest of this file adds the sidecar.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- web.yaml
- networkpolicy.yaml
components:
- ../sidecar
commonAnnotations:
  cluster-host/service: web
  cluster-host/port: "8080"
