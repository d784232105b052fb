# Generated from the chart in docs/deploy. To change it, patch it in a kustomization of your own.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: logdrive
spec:
  template:
    spec:
      containers:
        - name: logdrive
          env:
            - name: LOGDRIVE_INSECURE
              value: "true"
