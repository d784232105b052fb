# This folder is a Helm chart. docs/kubernetes.md shows how to install it.
# It is the root of the chart so that the templates can include alerts.yaml and dashboard.json.
apiVersion: v2
name: logdrive
description: A durable, replicated log with job queues, on one, three or five nodes.
type: application
version: 0.13.0
appVersion: 0.13.0
