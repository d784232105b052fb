# The nodes of ../base with TLS and tokens. They need the secret `logdrive-tls`: see docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: tls.yaml
