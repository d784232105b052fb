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
            - name: LOGDRIVE_TLS__DIR
              value: /tls
          startupProbe:
            httpGet:
              scheme: HTTPS
          livenessProbe:
            httpGet:
              scheme: HTTPS
          readinessProbe:
            httpGet:
              scheme: HTTPS
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: logdrive-tls
            defaultMode: 288
