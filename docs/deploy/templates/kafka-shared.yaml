{{- /* On the shared port, any node that is ready serves every Kafka request. */}}
{{- if ((.Values.kafka).shared).enabled }}
{{- $name := include "logdrive.name" . }}
{{- $shared := .Values.kafka.shared }}
{{- $annotations := deepCopy ($shared.serviceAnnotations | default dict) }}
{{- with $shared.externalHost }}
{{- $_ := set $annotations "external-dns.alpha.kubernetes.io/hostname" . }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-kafka
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ if $shared.externalHost }}LoadBalancer{{ else }}ClusterIP{{ end }}
  selector: { app: {{ $name }} }
  ports:
    - { name: kafka-shared, port: 19092 }
{{- end }}
