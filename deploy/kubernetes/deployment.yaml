apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
    spec:
      serviceAccountName: shop
      # Includes the time in which the application stops. cluster-host stops after it.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      initContainers:
      # The Dockerfile of this repository builds this image. To add third-party plugins, create an image that is based
      # on it.
      - name: cluster-host
        image: registry.example/cluster-host:0.1.0
        # This makes the container a sidecar (Kubernetes 1.29 or newer): it starts before the application, and stops
        # after it.
        restartPolicy: Always
        # This address answers on IPv6 and on IPv4.
        args: ["--probe-listen", "[::]:4445"]
        ports:
        - name: probes
          containerPort: 4445
        - name: detector-udp
          containerPort: 7950
          protocol: UDP
        - name: detector-tcp
          containerPort: 7950
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: RELEASE_COOKIE
          valueFrom:
            secretKeyRef:
              name: shop
              key: cookie
        # The application starts when this probe succeeds. The pod is ready when the readiness probe succeeds too: then
        # the strategy has reported the other nodes.
        startupProbe:
          httpGet:
            path: /healthz
            port: probes
          periodSeconds: 1
          failureThreshold: 30
        livenessProbe:
          httpGet:
            path: /healthz
            port: probes
          periodSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet:
            path: /ready
            port: probes
          periodSeconds: 5
        # If a plugin uses too much memory, only this container restarts. The connections belong to the application, and
        # stay.
        resources:
          requests:
            cpu: 10m
            memory: 32Mi
          limits:
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: ["ALL"]
        volumeMounts:
        - name: cluster
          mountPath: /etc/cluster-host
          readOnly: true
        - name: run
          mountPath: /run/cluster-host
        - name: state
          mountPath: /var/lib/cluster-host
      containers:
      - name: shop
        image: registry.example/shop:1.0.0
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        # If the pods have IPv6 addresses, add:
        # - { name: ERL_AFLAGS, value: -proto_dist inet6_tcp }
        - name: RELEASE_DISTRIBUTION
          value: name
        - name: RELEASE_NODE
          value: shop@$(POD_IP)
        - name: RELEASE_COOKIE
          valueFrom:
            secretKeyRef:
              name: shop
              key: cookie
        ports:
        - name: epmd
          containerPort: 4369
        # During this time, the pod is removed from its Services, and the other nodes show it as leaving.
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: ["ALL"]
        volumeMounts:
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: cluster
        configMap:
          name: shop-cluster
      - name: run
        emptyDir:
          medium: Memory
          sizeLimit: 1Mi
      - name: state
        emptyDir:
          sizeLimit: 64Mi
      - name: tmp
        emptyDir: {}
