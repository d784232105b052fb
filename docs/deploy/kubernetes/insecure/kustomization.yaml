# The nodes of ../base without TLS and tokens. Every pod can read, write and delete.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: insecure.yaml
