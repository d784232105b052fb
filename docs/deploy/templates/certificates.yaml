{{- if .Values.tls.certManager }}
{{- $name := include "logdrive.name" . }}
{{- $namespace := .Release.Namespace -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-authority
spec:
  isCA: true
  commonName: {{ $name }}
  secretName: {{ $name }}-authority
  duration: 87600h
  privateKey: { algorithm: ECDSA }
  issuerRef: { name: {{ $name }}-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
spec:
  ca: { secretName: {{ $name }}-authority }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
spec:
  secretName: {{ include "logdrive.tlsSecret" . | quote }}
  duration: 8760h
  renewBefore: 1440h
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  usages: [server auth, client auth]
  dnsNames:
    - '*.{{ $name }}.{{ $namespace }}.svc'
    - '*.{{ $name }}.{{ $namespace }}.svc.cluster.local'
    - {{ $name }}-http
    - {{ $name }}-http.{{ $namespace }}
    - {{ $name }}-http.{{ $namespace }}.svc
    - {{ $name }}-http.{{ $namespace }}.svc.cluster.local
    {{- with (.Values.kafka).externalDomain }}
    - '*.{{ . }}'
    {{- end }}
    {{- if ((.Values.kafka).shared).enabled }}
    - {{ include "logdrive.sharedKafkaHost" . }}
    {{- end }}
  issuerRef: { name: {{ $name }} }
{{- end }}
