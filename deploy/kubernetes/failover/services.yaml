# Each watcher has its own Service, so that CoreDNS can tell them apart and ask the other one. Behind a shared
# Service, each retry could go to the dead node again, because kube-proxy uses it for most of a minute.
apiVersion: v1
kind: Service
metadata:
  name: watcher-0
spec:
  selector: { statefulset.kubernetes.io/pod-name: watcher-0 }
  ports:
  - { name: dns, port: 8600, protocol: UDP }
  - { name: dns-tcp, port: 8600 }
---
apiVersion: v1
kind: Service
metadata:
  name: watcher-1
spec:
  selector: { statefulset.kubernetes.io/pod-name: watcher-1 }
  ports:
  - { name: dns, port: 8600, protocol: UDP }
  - { name: dns-tcp, port: 8600 }
