apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
    spec:
      serviceAccountName: shop
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
      - name: shop
        image: registry.example/shop:1.0.0
        env:
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
        - { name: RELEASE_NODE, value: shop@$(POD_IP) }
        - { name: RELEASE_DISTRIBUTION, value: name }
        - { name: RELEASE_COOKIE, valueFrom: { secretKeyRef: { name: shop, key: cookie } } }
        # The NetworkPolicy needs a known port. The node takes 9000, and the rest are for `remote` and `rpc`.
        - { name: ELIXIR_ERL_OPTIONS, value: -kernel inet_dist_listen_min 9000 inet_dist_listen_max 9010 }
        # If your pods have IPv6 addresses, add:
        # - { name: ERL_AFLAGS, value: -proto_dist inet6_tcp }
        ports:
        - { name: http, containerPort: 4000 }
        - { name: probes, containerPort: 4445 }
        # A pod is ready once the application listens and its node has joined the cluster.
        startupProbe:
          tcpSocket: { port: http }
          periodSeconds: 1
          failureThreshold: 120
        readinessProbe:
          httpGet: { path: /ready, port: probes }
          periodSeconds: 2
        # Keep serving until every client has learned that the pod is terminating.
        lifecycle:
          preStop:
            sleep: { seconds: 5 }
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
        - { name: tmp, mountPath: /tmp }
      volumes:
      - { name: tmp, emptyDir: {} }
