# Generated from the chart in docs/deploy. To change it, patch it in a kustomization of your own.
# For cert-manager. Write the namespace of the nodes in place of `default`.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: logdrive-authority
spec:
  isCA: true
  commonName: logdrive
  secretName: logdrive-authority
  duration: 87600h
  privateKey: { algorithm: ECDSA }
  issuerRef: { name: logdrive-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: logdrive
spec:
  secretName: "logdrive-tls"
  duration: 8760h
  renewBefore: 1440h
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  usages: [server auth, client auth]
  dnsNames:
    - '*.logdrive.default.svc'
    - '*.logdrive.default.svc.cluster.local'
    - logdrive-http
    - logdrive-http.default
    - logdrive-http.default.svc
    - logdrive-http.default.svc.cluster.local
  issuerRef: { name: logdrive }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: logdrive-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: logdrive
spec:
  ca: { secretName: logdrive-authority }
