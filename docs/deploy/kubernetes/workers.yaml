# An example for KEDA: runs one pod of the Deployment `mailer` per 100 due jobs of the queue `send` in the topic `mails`.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mailer
spec:
  scaleTargetRef: { name: mailer }
  # Running jobs are not counted, so zero would stop the last worker in the middle of its jobs.
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        # Each node reports the partitions that it leads.
        query: sum(logdrive_queue_waiting{job="logdrive/default/logdrive", topic="mails", queue="send"})
        threshold: '100'
        # Without data, the number of pods stays as it is.
        ignoreNullValues: 'false'
