{{- /* A Kafka client connects to the leader of each partition, so each pod needs an address of its own. */}}
{{- $name := include "logdrive.name" . }}
{{- with $domain := (.Values.kafka).externalDomain }}
{{- range $at := until (int $.Values.replicas) }}
{{- $pod := printf "%s-%d" $name $at }}
{{- $dns := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod $domain) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-kafka
  annotations: {{- merge $dns ($.Values.kafka.serviceAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true # a node can lead partitions before its probe has passed
  selector: { app: {{ $name }}, statefulset.kubernetes.io/pod-name: {{ $pod }} }
  ports:
    - { name: kafka, port: 9092 }
{{- end }}
{{- end }}
