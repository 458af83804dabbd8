# Headless Service: cluster-host reads the list of its pods. It serves no traffic.
apiVersion: v1
kind: Service
metadata:
  name: shop-nodes
spec:
  clusterIP: None
  selector:
    app: shop
  ports:
  - name: epmd
    port: 4369
