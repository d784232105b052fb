{{- /* Rules between values. They are not in values.schema.json, whose messages cannot name a remedy. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" (include "logdrive.name" .)) }}
  {{- fail "The release name, or fullnameOverride if it is set, becomes part of host names: begin it with a letter, and use at most 40 letters, digits and dashes." }}
{{- end }}
{{- $name := include "logdrive.name" . }}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- $isOwn := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
    {{- if and $isOwn (eq (first .spec.template.spec.containers).name "logdrive") }}
      {{- fail (printf "The name %s would start an empty cluster: set fullnameOverride=%s. If you want another cluster, first run `kubectl delete statefulset %[2]s --cascade=orphan`." $name .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with .Values }}
  {{- if eq (toString .enabled) "false" }}
    {{- fail "enabled=false works only in a dependency: add `condition: logdrive.enabled` to it in the parent's Chart.yaml." }}
  {{- end }}
  {{- if hasKey (.podLabels | default dict) "app" }}
    {{- fail "The chart selects its pods by the label `app`: remove podLabels.app." }}
  {{- end }}
  {{- range concat (.extraVolumes | default list) (.backup.extraVolumes | default list) }}
    {{- if has .name (list "data" "tls") }}
      {{- fail (printf "The chart has its own volume `%s`: rename the one in extraVolumes." .name) }}
    {{- end }}
  {{- end }}
  {{- if and (not .tls.enabled) (or .tls.certManager .tls.secretName .auth.firstTokenSecret .monitoring.tokenSecret .backup.tokenSecret) }}
    {{- fail "A certificate or a token is set, but without tls.enabled the nodes accept everyone: set tls.enabled=true." }}
  {{- end }}
  {{- if .ingress.enabled }}
    {{- if or (not .tls.enabled) (hasKey .settings "LOGDRIVE_INSECURE") }}
      {{- fail "An ingress would let everyone read and write: set tls.enabled=true, and remove settings.LOGDRIVE_INSECURE." }}
    {{- end }}
    {{- $_ := required "An ingress needs ingress.host." .ingress.host }}
  {{- end }}
  {{- if (.kafka).externalDomain }}
    {{- if not .kafka.enabled }}
      {{- fail "kafka.externalDomain is set, but no node would listen: set kafka.enabled=true." }}
    {{- end }}
    {{- if or (not .tls.enabled) (hasKey .settings "LOGDRIVE_INSECURE") }}
      {{- fail "kafka.externalDomain would let everyone read and write: set tls.enabled=true, and remove settings.LOGDRIVE_INSECURE." }}
    {{- end }}
  {{- else if (.kafka).serviceAnnotations }}
    {{- fail "kafka.serviceAnnotations are for the external Services: set kafka.externalDomain." }}
  {{- end }}
  {{- $shared := (.kafka).shared | default dict }}
  {{- if and (or $shared.externalHost $shared.serviceAnnotations) (not $shared.enabled) }}
    {{- fail "kafka.shared has values, but no node would listen: set kafka.shared.enabled=true." }}
  {{- end }}
  {{- if and $shared.externalHost (or (not .tls.enabled) (hasKey .settings "LOGDRIVE_INSECURE")) }}
    {{- fail "kafka.shared.externalHost would let everyone read and write: set tls.enabled=true, and remove settings.LOGDRIVE_INSECURE." }}
  {{- end }}
  {{- if and .monitoring.enabled .tls.enabled }}
    {{- $_ := required "With TLS, Prometheus needs a token: set monitoring.tokenSecret." .monitoring.tokenSecret }}
  {{- end }}
  {{- $archive := .archive | default dict }}
  {{- if hasPrefix "s3://" ($archive.url | default "") }}
    {{- $keys := or $archive.credentialsSecret .serviceAccountName .settings.LOGDRIVE_ARCHIVE__CREDENTIALS .settings.LOGDRIVE_ARCHIVE__INSTANCE_ROLE }}
    {{- if not $keys }}
      {{- fail "The archive needs the keys of the bucket: set archive.credentialsSecret, or serviceAccountName for a role." }}
    {{- end }}
  {{- else if $archive.credentialsSecret }}
    {{- fail "archive.credentialsSecret is set, but the nodes have no bucket: set archive.url to s3://BUCKET/PREFIX/." }}
  {{- end }}
  {{- if .backup.enabled }}
    {{- $_ := required "Backups need backup.repository, such as s3://bucket/logdrive/." .backup.repository }}
    {{- $_ := required "Backups need the keys of the bucket: set backup.credentialsSecret, or backup.serviceAccountName for a role." (or .backup.credentialsSecret .backup.serviceAccountName) }}
    {{- if and .tls.enabled (not (or .backup.tokenSecret .auth.firstTokenSecret)) }}
      {{- fail "With TLS, backups need a token: set backup.tokenSecret or auth.firstTokenSecret." }}
    {{- end }}
  {{- else if .backup.repository }}
    {{- fail "backup.repository is set, but no backup would run: set backup.enabled=true, or remove the repository." }}
  {{- end }}
  {{- if not (or .tls.enabled (eq (toString .settings.LOGDRIVE_INSECURE) "true")) }}
    {{- fail "Choose who may use the nodes: set tls.enabled=true to require tokens (see docs/kubernetes.md), or set settings.LOGDRIVE_INSECURE=true to let every pod read, write and delete." }}
  {{- end }}
{{- end }}
