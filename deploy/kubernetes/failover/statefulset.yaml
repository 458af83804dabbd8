# If a watcher's Kubernetes node dies, the watcher is only replaced once that node returns or is deleted.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: watcher
spec:
  replicas: 2
  serviceName: watcher
  podManagementPolicy: Parallel
  # During an update, give CoreDNS time to find the new watcher before the other one stops.
  minReadySeconds: 5
  selector:
    matchLabels: { cluster-host/workload: watcher }
  template:
    metadata:
      labels: { cluster-host/workload: watcher }
    spec:
      serviceAccountName: watcher
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: { cluster-host/workload: watcher }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
      - name: cluster-host
        image: registry.example/cluster-host:0.4.0
        args: [--probe-listen, "[::]:4445"]
        env:
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
        livenessProbe:
          httpGet: { path: /healthz, port: 4445 }
        readinessProbe:
          httpGet: { path: /ready, port: 4445 }
          periodSeconds: 2
        # Keep answering until kube-proxy has removed the pod.
        lifecycle:
          preStop:
            sleep: { seconds: 5 }
        resources:
          requests: { cpu: 100m, memory: 32Mi }
          limits: { memory: 128Mi }
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
        - { name: config, mountPath: /etc/cluster-host }
        - { name: secret, mountPath: /run/secrets/cluster-host }
        - { name: run, mountPath: /run/cluster-host }
        - { name: state, mountPath: /var/lib/cluster-host }
      volumes:
      - { name: config, configMap: { name: watcher } }
      - { name: secret, secret: { secretName: cluster-host } }
      - { name: run, emptyDir: { medium: Memory, sizeLimit: 1Mi } }
      - { name: state, emptyDir: { sizeLimit: 64Mi } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: watcher
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { cluster-host/workload: watcher }
