{{- $name := include "logdrive.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before any of them is ready
  selector: { app: {{ $name }} }
  ports:
    - { name: clients, port: 4437 }
    - { name: peers, port: 4438 }
    {{- if (.Values.kafka).enabled }}
    - { name: kafka, port: 9092 }
    {{- end }}
---
# For HTTP clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  {{- with .Values.serviceAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector: { app: {{ $name }} }
  ports:
    - { name: clients, port: 4437{{ if .Values.ingress.enabled }}, appProtocol: https{{ end }} }
    {{- if (.Values.kafka).enabled }}
    - { name: kafka, port: 9092 }
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: {{ $name }} }
