{{- if .Values.monitoring.enabled }}
{{- $name := include "logdrive.name" . }}
{{- $monitoring := .Values.monitoring -}}
# Pods are scraped, not the Service, so that a node that is not ready can report it.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $monitoring.labels }}
spec:
  selector:
    matchLabels: { app: {{ $name }} }
  podMetricsEndpoints:
    - port: clients
      # The alerts need one job per cluster, with `logdrive` in its name.
      relabelings:
        - { action: replace, targetLabel: job, replacement: logdrive/{{ .Release.Namespace }}/{{ $name }} }
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-http
        ca:
          secret: { name: {{ include "logdrive.tlsSecret" . | quote }}, key: ca.crt }
      authorization:
        credentials: { name: {{ quote $monitoring.tokenSecret }}, key: token }
      {{- end }}
{{- if .Values.backup.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-backup
  labels: {{ toJson $monitoring.labels }}
spec:
  selector:
    matchLabels: { app: {{ $name }}-backup }
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - { action: replace, targetLabel: job, replacement: logdrive-backup/{{ .Release.Namespace }}/{{ $name }} }
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $monitoring.labels }}
spec: {{- .Files.Get "alerts.yaml" | trim | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: { grafana_dashboard: '1' }
data:
  logdrive.json: | {{- .Files.Get "dashboard.json" | trim | nindent 4 }}
{{- end }}
{{- end }}
