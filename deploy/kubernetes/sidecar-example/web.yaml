apiVersion: v1
kind: ServiceAccount
metadata:
  name: web
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: { app: web }
  ports:
  - { name: http, port: 8080 }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      # The component lets this account list the pods, so the workload has to name one.
      serviceAccountName: web
      containers:
      - name: web
        image: registry.example/web:1.0.0
        readinessProbe:
          httpGet: { path: /health, port: 8080 }
          periodSeconds: 2
        lifecycle:
          preStop:
            sleep: { seconds: 5 }
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          seccompProfile: { type: RuntimeDefault }
          allowPrivilegeEscalation: false
          capabilities: { drop: [ALL] }
