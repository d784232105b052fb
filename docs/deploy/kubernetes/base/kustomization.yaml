# What ../secure and ../insecure have in common. Apply one of those: with neither TLS nor `insecure`, the nodes refuse to start.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
