{{/* The name of the StatefulSet, with which all other names begin. */}}
{{- define "logdrive.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The entries of `podLabels`, to follow `app` in a flow mapping. */}}
{{- define "logdrive.podLabels" -}}
{{ range $key, $value := .Values.podLabels }}, {{ quote $key }}: {{ quote $value }}{{ end }}
{{- end }}

{{- define "logdrive.image" -}}
image: {{ .Values.image.repository }}{{ with .Values.image.tag }}:{{ . }}{{ end }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "logdrive.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "logdrive.name" .)) }}
{{- end }}

{{/* What the pods of the nodes and of the backup have in common. It meets the Pod Security level `restricted`. */}}
{{- define "logdrive.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: 45
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "logdrive.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The variables that `settings` can replace, together with `settings`. */}}
{{- define "logdrive.settings" -}}
{{- $all := dict "LOGDRIVE_BOOTSTRAP" "true" "LOGDRIVE_SHUTDOWN__LINGER_MS" "10s" }}
{{- range $name, $value := .Values.settings }}
  {{- /* toString would write a large number with an exponent. */}}
  {{- $_ := set $all $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- if .Values.ingress.enabled }}
  {{- /* With TLS, a node refuses a Host that is neither in its certificate nor among its origins. */}}
  {{- $origins := list (get $all "LOGDRIVE_HTTP__ORIGINS") (printf "https://%s" .Values.ingress.host) }}
  {{- $_ := set $all "LOGDRIVE_HTTP__ORIGINS" (compact $origins | join ",") }}
{{- end }}
{{- range $name, $value := $all }}
- { name: {{ $name }}, value: {{ quote $value }} }
{{- end }}
{{- end }}

{{/* The host that the shared Kafka port advertises. */}}
{{- define "logdrive.sharedKafkaHost" -}}
{{ .Values.kafka.shared.externalHost | default (printf "%s-kafka.%s.svc" (include "logdrive.name" .) .Release.Namespace) }}
{{- end }}
