apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica, app.kubernetes.io/part-of: holdfast}
spec:
  serviceName: holdfast-peers
  replicas: 3
  # Start all pods at once: after a full shutdown, no pod becomes ready without a quorum of two.
  podManagementPolicy: Parallel
  # A rolling update continues only after the previous pod has been ready long enough for leaders to settle.
  minReadySeconds: 10
  revisionHistoryLimit: 5
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica, app.kubernetes.io/part-of: holdfast}
    spec:
      serviceAccountName: holdfast
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Long enough for a draining node to move its data off (preStop). Any other shutdown takes seconds.
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
      containers:
        - name: holdfast
          image: ghcr.io/holdfast-s3/holdfast:0.4.0
          imagePullPolicy: IfNotPresent
          args: [replica]
          envFrom:
            - configMapRef: {name: holdfast-bootstrap}
            - configMapRef: {name: holdfast}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: HOLDFAST_NAME, value: $(POD_NAME)}
            - name: HOLDFAST_PEERS
              value: >-
                holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
            - {name: HOLDFAST_PEER_LISTEN, value: "[::]:9003"}
            # Nodes beyond the first three join automatically and advertise this address.
            - {name: HOLDFAST_PEER_ADDRESS, value: "$(POD_NAME).holdfast-peers.$(POD_NAMESPACE).svc:9003"}
            - {name: HOLDFAST_DATA, value: /data}
            # Pods inherit their node's zone label from Kubernetes 1.35. On older versions this is empty and has no
            # effect.
            - name: HOLDFAST_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: HOLDFAST_CLUSTER_SECRET_FILE, value: /etc/holdfast/secret/cluster-secret}
            # Set only while the cluster secret is being rotated.
            - name: HOLDFAST_OTHER_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: holdfast, key: other-cluster-secret, optional: true}}
          ports:
            - {name: peers, containerPort: 9003, protocol: TCP}
            - {name: ops, containerPort: 9002, protocol: TCP}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Liveness only checks that the process responds: log replay can be slow, and a restart does not fix an
          # unhealthy cluster. The probes have their own grace period, because that of the pod allows for a drain.
          startupProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /health/ready, port: ops}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              # Waits only if this node is being drained (`holdfast cluster drain`); otherwise it returns immediately.
              exec: {command: [/usr/bin/holdfast, cluster, drained, --wait]}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/holdfast/secret, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: holdfast
            items: [{key: cluster-secret, path: cluster-secret}]
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
