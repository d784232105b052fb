# Generated from the chart in docs/deploy. To change it, patch it in a kustomization of your own.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: logdrive
spec:
  serviceName: logdrive
  replicas: 3
  podManagementPolicy: Parallel # the first node is ready only when the others answer
  minReadySeconds: 10
  selector:
    matchLabels: { app: logdrive }
  template:
    metadata:
      labels: { app: logdrive }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: logdrive }
      containers:
        - name: logdrive
          image: logdrive
          imagePullPolicy: IfNotPresent
          args: [serve]
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: LOGDRIVE_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: LOGDRIVE_NODE_ID_RENEW, value: 'true' } # a pod that lost its disk returns under another id
            - { name: LOGDRIVE_DATA_DIR, value: /data }
            - { name: LOGDRIVE_LISTEN, value: '0.0.0.0:4437' }
            - { name: LOGDRIVE_PEER_LISTEN, value: '0.0.0.0:4438' }
            - { name: LOGDRIVE_ADVERTISE, value: '$(LOGDRIVE_NODE_ID).logdrive.$(POD_NAMESPACE).svc:4437' }
            - name: LOGDRIVE_PEERS
              value: >-
                logdrive-0=logdrive-0.logdrive.$(POD_NAMESPACE).svc:4438,
                logdrive-1=logdrive-1.logdrive.$(POD_NAMESPACE).svc:4438,
                logdrive-2=logdrive-2.logdrive.$(POD_NAMESPACE).svc:4438
            - { name: LOGDRIVE_BOOTSTRAP, value: "true" }
            - { name: LOGDRIVE_SHUTDOWN__LINGER_MS, value: "10s" }
          ports:
            - { name: clients, containerPort: 4437 }
            - { name: peers, containerPort: 4438 }
          startupProbe:
            httpGet: { path: /startupz, port: clients }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /livez, port: clients }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: clients }
            periodSeconds: 3
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: "1"
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
