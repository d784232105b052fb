{{- /* Kubernetes refuses a change of serviceName, podManagementPolicy, selector or volumeClaimTemplates. */}}
{{- $name := include "logdrive.name" . }}
{{- $scheme := .Values.tls.enabled | ternary ", scheme: HTTPS" "" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # the first node is ready only when the others answer
  minReadySeconds: 10
  {{- if eq (toString .Values.updateStrategy) "OnDelete" }}
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  {{- end }}
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      labels: { app: {{ $name }}{{ include "logdrive.podLabels" . }} }
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "logdrive.pod" . | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- if .Values.spread.hosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: {{ $name }} }
      {{- end }}
      {{- if .Values.spread.zones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: {{ $name }} }
      {{- end }}
      containers:
        - name: logdrive
          {{- include "logdrive.image" . | nindent 10 }}
          args: [serve]
          {{- with (.Values.archive).credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: LOGDRIVE_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: LOGDRIVE_NODE_ID_RENEW, value: 'true' } # a pod that lost its disk returns under another id
            - { name: LOGDRIVE_DATA_DIR, value: /data }
            - { name: LOGDRIVE_LISTEN, value: '0.0.0.0:4437' }
            - { name: LOGDRIVE_PEER_LISTEN, value: '0.0.0.0:4438' }
            - { name: LOGDRIVE_ADVERTISE, value: '$(LOGDRIVE_NODE_ID).{{ $name }}.$(POD_NAMESPACE).svc:4437' }
            - name: LOGDRIVE_PEERS
              value: >-
                {{- range $at := until (int .Values.replicas) }}{{ if $at }},{{ end }}
                {{ $name }}-{{ $at }}={{ $name }}-{{ $at }}.{{ $name }}.$(POD_NAMESPACE).svc:4438
                {{- end }}
            {{- include "logdrive.settings" . | trim | nindent 12 }}
            {{- if not .Values.spread.hosts }}
            - { name: LOGDRIVE_MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            {{- end }}
            {{- if .Values.spread.zones }}
            - { name: LOGDRIVE_ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            {{- end }}
            {{- if .Values.tls.enabled }}
            - { name: LOGDRIVE_TLS__DIR, value: /tls }
            {{- end }}
            {{- with .Values.auth.firstTokenSecret }}
            - { name: LOGDRIVE_FIRST_TOKEN, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: token } } }
            {{- end }}
            {{- with (.Values.archive).url }}
            - { name: LOGDRIVE_ARCHIVE__URL, value: {{ quote . }} }
            {{- end }}
            {{- if (.Values.kafka).enabled }}
            - { name: LOGDRIVE_KAFKA__LISTEN, value: '0.0.0.0:9092' }
            - { name: LOGDRIVE_KAFKA__ADVERTISE, value: '$(LOGDRIVE_NODE_ID).{{ .Values.kafka.externalDomain | default (printf "%s.$(POD_NAMESPACE).svc" $name) }}:9092' }
            {{- end }}
            {{- if ((.Values.kafka).shared).enabled }}
            - { name: LOGDRIVE_KAFKA__SHARED_LISTEN, value: '0.0.0.0:19092' }
            - { name: LOGDRIVE_KAFKA__SHARED_ADVERTISE, value: '{{ include "logdrive.sharedKafkaHost" . }}:19092' }
            {{- end }}
          ports:
            - { name: clients, containerPort: 4437 }
            - { name: peers, containerPort: 4438 }
            {{- if (.Values.kafka).enabled }}
            - { name: kafka, containerPort: 9092 }
            {{- end }}
            {{- if ((.Values.kafka).shared).enabled }}
            - { name: kafka-shared, containerPort: 19092 }
            {{- end }}
          startupProbe:
            httpGet: { path: /startupz, port: clients{{ $scheme }} }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /livez, port: clients{{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: clients{{ $scheme }} }
            periodSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "logdrive.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      {{- if or .Values.tls.enabled .Values.extraVolumes }}
      volumes:
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: { secretName: {{ include "logdrive.tlsSecret" . | quote }}, defaultMode: 288 } # 0440
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
