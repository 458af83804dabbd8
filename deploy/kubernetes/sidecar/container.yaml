apiVersion: apps/v1
kind: Deployment
metadata:
  name: WORKLOAD
spec:
  template:
    metadata:
      labels: { cluster-host/workload: WORKLOAD }
    spec:
      initContainers:
      - name: cluster-host
        image: registry.example/cluster-host:0.4.0
        # This makes it a sidecar: it starts before the application, and stops after it.
        restartPolicy: Always
        args: [--probe-listen, "[::]:4445"]
        env:
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
        - { name: WORKLOAD, valueFrom: { fieldRef: { fieldPath: "metadata.labels['cluster-host/workload']" } } }
        - { name: SERVICE, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['cluster-host/service']" } } }
        - { name: PORT, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['cluster-host/port']" } } }
        startupProbe:
          httpGet: { path: /healthz, port: 4445 }
          periodSeconds: 1
          failureThreshold: 30
        livenessProbe:
          httpGet: { path: /healthz, port: 4445 }
        readinessProbe:
          httpGet: { path: /ready, port: 4445 }
          periodSeconds: 2
        resources:
          requests: { cpu: 10m, memory: 32Mi }
          limits: { memory: 128Mi }
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          seccompProfile: { type: RuntimeDefault }
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
        - { name: cluster-host-config, mountPath: /etc/cluster-host }
        - { name: cluster-host-secret, mountPath: /run/secrets/cluster-host }
        - { name: cluster-host-run, mountPath: /run/cluster-host }
        - { name: cluster-host-state, mountPath: /var/lib/cluster-host }
      volumes:
      - { name: cluster-host-config, configMap: { name: WORKLOAD-sidecar } }
      - { name: cluster-host-secret, secret: { secretName: cluster-host } }
      - { name: cluster-host-run, emptyDir: { medium: Memory, sizeLimit: 1Mi } }
      - { name: cluster-host-state, emptyDir: { sizeLimit: 64Mi } }
