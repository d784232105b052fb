# Generated from the chart in docs/deploy. To change it, patch it in a kustomization of your own.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: logdrive
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: logdrive }
---
apiVersion: v1
kind: Service
metadata:
  name: logdrive
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before any of them is ready
  selector: { app: logdrive }
  ports:
    - { name: clients, port: 4437 }
    - { name: peers, port: 4438 }
---
# For HTTP clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: logdrive-http
spec:
  selector: { app: logdrive }
  ports:
    - { name: clients, port: 4437 }
