# Your clients use this Service.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector: { app: shop }
  ports:
  - { name: http, port: 4000 }
---
# This one carries no traffic. It only lists the pods that should form a cluster.
# For a blue/green deploy, have it select both colors, or give each color its own.
apiVersion: v1
kind: Service
metadata:
  name: shop-nodes
spec:
  clusterIP: None
  # Otherwise, pods that wait for each other before they're ready would never meet.
  publishNotReadyAddresses: true
  selector: { app: shop }
  ports:
  - { name: epmd, port: 4369 }
