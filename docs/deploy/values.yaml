# The values of the chart. docs/kubernetes.md explains them, and values.schema.json checks them.

# For a parent chart whose dependency has `condition: logdrive.enabled`.
enabled: true
# Replaces RELEASE in all names. Never change it in an installed release: that starts a new, empty cluster.
fullnameOverride: ''

# 1, 3 or 5 nodes. To change this in a running cluster, follow "Scaling" in docs/kubernetes.md.
replicas: 3
# RollingUpdate, or OnDelete to restart each node yourself. See "Upgrading" in docs/kubernetes.md.
updateStrategy: RollingUpdate

image:
  # An image that was built from the Dockerfile, and pushed to a registry or loaded onto the hosts.
  repository: logdrive
  # Give each version its own tag. Otherwise an upgrade of the chart does not upgrade the nodes.
  tag: ''
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The volume of each node. Kubernetes refuses to change either value in an existing StatefulSet.
storage:
  size: 100Gi
  # Empty: the default class.
  className: ''

# There is no CPU limit, because a throttled node loses its leaderships.
resources:
  requests: { cpu: '1', memory: 1Gi }
  limits: { memory: 1Gi }

spread:
  # At most one node per host. Turn it off for a trial on a single host.
  hosts: true
  # Equally many nodes per zone. From Kubernetes 1.35, nodes also learn their zone, and spread replicas accordingly.
  zones: false
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Labels of all pods, beside `app`. No selector uses them.
podLabels: {}

# An existing service account for the nodes. Its API token is not mounted.
serviceAccountName: ''
# Further volumes of the nodes, and their mounts, as in a pod's spec.
extraVolumes: []
extraVolumeMounts: []

# Variables of docs/configuration.md, such as `LOGDRIVE_WAL__PACK_AFTER_MS: 10m`.
settings: {}

# TLS on both ports, and tokens for all clients. Without it, the chart needs `settings.LOGDRIVE_INSECURE: true`,
# which lets anyone who reaches a pod read and write.
tls:
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. Empty: RELEASE-tls.
  secretName: ''
  # Lets cert-manager create and renew that Secret.
  certManager: false

auth:
  # A Secret whose key `token` becomes the token of the first user, `admin`.
  firstTokenSecret: ''

# Needs `tls`. The controller must use HTTPS to reach the pods, which most controllers learn from an annotation.
ingress:
  enabled: false
  host: ''
  className: ''
  # A Secret with the public certificate. Empty: the default certificate of the controller.
  secretName: ''
  annotations: {}
# Annotations of the Service RELEASE-http.
serviceAnnotations: {}

# The listener for Kafka's clients, on port 9092. With `tls`, they use SASL_SSL.
kafka:
  enabled: false
  # For clients outside Kubernetes. Needs `tls`. Each pod gets a Service of type LoadBalancer, and advertises POD.DOMAIN.
  externalDomain: ''
  # Annotations of those Services.
  serviceAnnotations: {}
  # The shared port, 19092, behind one Service. It does not need `kafka.enabled`.
  shared:
    enabled: false
    # For clients outside Kubernetes. Needs `tls`. The Service becomes a LoadBalancer, and the nodes advertise this name.
    externalHost: ''
    # Annotations of that Service.
    serviceAnnotations: {}

# Needs the Prometheus operator.
monitoring:
  enabled: false
  # With `tls`, a Secret whose key `token` has the permission `monitor`, and no trailing newline.
  tokenSecret: ''
  # Labels by which your Prometheus selects monitors and rules.
  labels: {}
  # The alerts cover all releases that a Prometheus scrapes, so one release is enough to install them.
  alerts: true
  # A ConfigMap with the label `grafana_dashboard`.
  dashboard: true

# Where topics keep their older records. See "Archive" in docs/kubernetes.md.
archive:
  # s3://BUCKET/PREFIX/, or a folder on a shared volume of extraVolumeMounts.
  url: ''
  # A Secret like backup.credentialsSecret. With a role for `serviceAccountName`, it needs no keys.
  credentialsSecret: ''

backup:
  enabled: false
  # s3://BUCKET/PREFIX/
  repository: ''
  every: 1m
  keep: 14d
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL.
  credentialsSecret: ''
  # An existing service account for the backup pod. With a role (EKS Pod Identity or IRSA), it replaces the keys.
  serviceAccountName: ''
  # Further volumes of the backup pod, such as one with the file that AWS_CA_BUNDLE names.
  extraVolumes: []
  extraVolumeMounts: []
  # With `tls`, a Secret whose key `token` has the permission `admin`. Empty: auth.firstTokenSecret.
  tokenSecret: ''
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 1Gi }
