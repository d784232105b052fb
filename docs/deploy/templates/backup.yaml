{{- if .Values.backup.enabled }}
{{- $name := .Release.Name }}
{{- $backup := .Values.backup }}
{{- $scheme := .Values.tls.enabled | ternary "https" "http" -}}
# A second pod during a rollout harms no backup.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
spec:
  replicas: 1
  selector:
    matchLabels: { app: {{ $name }}-backup }
  template:
    metadata:
      labels: { app: {{ $name }}-backup }
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "logdrive.pod" . | nindent 6 }}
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
          envFrom:
            - secretRef: { name: {{ quote $backup.credentialsSecret }} }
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
      {{- if .Values.tls.enabled }}
          volumeMounts:
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: tls
          secret:
            secretName: {{ include "logdrive.tlsSecret" . | quote }}
            items: [{ key: ca.crt, path: ca.crt }] # without the key of the nodes
      {{- end }}
{{- end }}
