{{- if .Values.backup.enabled }}
{{- $name := include "logdrive.name" . }}
{{- $backup := .Values.backup }}
{{- $scheme := .Values.tls.enabled | ternary "https" "http" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
spec:
  replicas: 1
  # A store without conditional writes must not have two writers.
  {{- $live := lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-backup" $name) }}
  {{- if eq (dig "spec" "strategy" "rollingUpdate" "maxSurge" "" $live | toString) "25%" }}
  # Recreate is invalid beside the server's defaults for these fields, and server-side apply removes only fields that
  # it has set. So this upgrade sets them, and the next one removes them.
  strategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }
  {{- else }}
  strategy: { type: Recreate }
  {{- end }}
  selector:
    matchLabels: { app: {{ $name }}-backup }
  template:
    metadata:
      labels: { app: {{ $name }}-backup{{ include "logdrive.podLabels" . }} }
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "logdrive.pod" . | nindent 6 }}
      {{- with $backup.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "logdrive.image" . | nindent 10 }}
          args:
            - snapshot
            - save
            - {{ quote $backup.repository }}
            - --every={{ $backup.every }}
            - --keep={{ $backup.keep }}
            - --metrics=0.0.0.0:9438
          {{- with $backup.credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: LOGDRIVE_SERVER
              value: >-
                {{- range $at := until (int .Values.replicas) }}{{ if $at }},{{ end }}
                {{ $scheme }}://{{ $name }}-{{ $at }}.{{ $name }}.$(POD_NAMESPACE).svc:4437
                {{- end }}
            {{- if .Values.tls.enabled }}
            - { name: LOGDRIVE_CA, value: /tls/ca.crt }
            - name: LOGDRIVE_TOKEN
              valueFrom:
                secretKeyRef: { name: {{ $backup.tokenSecret | default .Values.auth.firstTokenSecret | quote }}, key: token }
            {{- end }}
          ports:
            - { name: metrics, containerPort: 9438 }
          livenessProbe:
            httpGet: { path: /metrics, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml $backup.resources | nindent 12 }}
          {{- include "logdrive.containerSecurity" . | nindent 10 }}
          {{- if or .Values.tls.enabled $backup.extraVolumeMounts }}
          volumeMounts:
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- range $backup.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
      {{- if or .Values.tls.enabled $backup.extraVolumes }}
      volumes:
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "logdrive.tlsSecret" . | quote }}
            items: [{ key: ca.crt, path: ca.crt }] # without the key of the nodes
        {{- end }}
        {{- range $backup.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
{{- end }}
