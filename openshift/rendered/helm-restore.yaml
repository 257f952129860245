---
# Source: holdfast/templates/services.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              app.kubernetes.io/instance: holdfast
      ports: [{port: 9003, protocol: TCP}]
    - from:
        - namespaceSelector: {}
      ports: [{port: ops, protocol: TCP}]
    - ports: [{port: 9000, protocol: TCP}]
  egress:
    - ports: [{port: 443, protocol: TCP}]
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              app.kubernetes.io/instance: holdfast
              app.kubernetes.io/component: replica
      ports: [{port: 9003, protocol: TCP}]
    # DNS. There is no `to`, because no selector matches a node-local resolver (NodeLocal DNSCache). OpenShift's
    # resolver is a pod that listens on 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
        - namespaceSelector: {}
      ports:
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
---
# Source: holdfast/templates/services.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: replica
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: holdfast/templates/bootstrap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-bootstrap
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
data: {HOLDFAST_BOOTSTRAP: auto}
---
# Source: holdfast/templates/fit.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-size
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: fit
data:
  rollback-hooks-since: "1"
  replicas: "6"
---
# Source: holdfast/templates/name-guard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-fixed-name
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data: {name: "holdfast"}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-ca
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations: {service.beta.openshift.io/inject-cabundle: "true"}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations: {service.beta.openshift.io/serving-cert-secret-name: holdfast-peers-tls}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/component: replica
  ports:
    - {name: peers, port: 9003, targetPort: peers, protocol: TCP}
    - {name: ops, port: 9002, targetPort: ops, protocol: TCP}
---
# Source: holdfast/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-s3-tls
spec:
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/component: replica
  ports:
    - {name: s3, port: 9000, targetPort: s3, protocol: TCP}
---
# Source: holdfast/templates/replica.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: replica
  annotations: {holdfast.io/chart: "holdfast"}
spec:
  serviceName: holdfast-peers
  replicas: 6
  podManagementPolicy: Parallel
  minReadySeconds: 10
  revisionHistoryLimit: 5
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast
      app.kubernetes.io/component: replica
  template:
    metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      serviceAccountName: holdfast
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 3600
      securityContext:
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: replica
                app.kubernetes.io/instance: holdfast
                app.kubernetes.io/name: holdfast
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            app.kubernetes.io/instance: holdfast
            app.kubernetes.io/name: holdfast
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: holdfast
          image: "ghcr.io/holdfast-s3/holdfast:0.4.0"
          imagePullPolicy: IfNotPresent
          args: [server]
          envFrom:
            - configMapRef: {name: holdfast-started, optional: true}
            - configMapRef: {name: holdfast-bootstrap}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: HOLDFAST_PEERS
              value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-3=holdfast-3.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-4=holdfast-4.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-5=holdfast-5.holdfast-peers.$(POD_NAMESPACE).svc:9003
            - name: HOLDFAST_LOG
              value: info
            - name: HOLDFAST_LOG_FORMAT
              value: json
            - name: HOLDFAST_CLUSTER_SECRET_FILE
              value: /etc/holdfast/secret/cluster-secret
            - name: HOLDFAST_OTHER_CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  key: other-cluster-secret
                  name: holdfast
                  optional: true
            - name: HOLDFAST_PEER_CERT
              value: /etc/holdfast/peer-tls/tls.crt
            - name: HOLDFAST_PEER_KEY
              value: /etc/holdfast/peer-tls/tls.key
            - name: HOLDFAST_PEER_CA
              value: /etc/holdfast/ca/service-ca.crt
            - name: HOLDFAST_NAME
              value: $(POD_NAME)
            - name: HOLDFAST_PEER_LISTEN
              value: '[::]:9003'
            - name: HOLDFAST_PEER_ADDRESS
              value: $(POD_NAME).holdfast-peers.$(POD_NAMESPACE).svc:9003
            - name: HOLDFAST_DATA
              value: /data
            - name: HOLDFAST_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: HOLDFAST_SHARDS
              value: "4"
            - name: HOLDFAST_REPLICAS
              value: "6"
            - name: HOLDFAST_RESTORE_FROM
              value: s3://holdfast-backups/objects
            - name: HOLDFAST_RESTORE_ENDPOINT
              value: https://s3.elsewhere.example
            - name: HOLDFAST_RESTORE_ERASURE
              value: "on"
            - name: AWS_REGION
              value: us-east-1
            - name: AWS_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  key: access-key
                  name: holdfast-backup
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  key: secret-key
                  name: holdfast-backup
            - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
              value: /etc/holdfast/secret/root-access-key
            - name: HOLDFAST_ROOT_SECRET_KEY_FILE
              value: /etc/holdfast/secret/root-secret-key
            - name: HOLDFAST_TLS_CERT
              value: /etc/holdfast/tls/tls.crt
            - name: HOLDFAST_TLS_KEY
              value: /etc/holdfast/tls/tls.key
            - name: HOLDFAST_TLS_PLAIN
              value: admin,ops
          ports:
            - {name: peers, containerPort: 9003, protocol: TCP}
            - {name: ops, containerPort: 9002, protocol: TCP}
            - {name: s3, containerPort: 9000, protocol: TCP}
            - {name: console, containerPort: 9004, protocol: TCP}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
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
              exec: {command: [/usr/bin/holdfast, cluster, drained, --wait]}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/holdfast/secret, readOnly: true}
            - {name: peer-tls, mountPath: /etc/holdfast/peer-tls, readOnly: true}
            - {name: ca, mountPath: /etc/holdfast/ca, readOnly: true}
            - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: holdfast
            items:
              - {key: cluster-secret, path: cluster-secret}
              - {key: root-access-key, path: root-access-key}
              - {key: root-secret-key, path: root-secret-key}
        - {name: peer-tls, secret: {secretName: holdfast-peers-tls}}
        - {name: ca, configMap: {name: holdfast-ca}}
        - {name: tls, secret: {secretName: holdfast-s3-tls}}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: holdfast
          app.kubernetes.io/instance: holdfast
          app.kubernetes.io/component: replica
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
---
# Source: holdfast/templates/services.yaml
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    haproxy.router.openshift.io/timeout: 10m
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
spec:
  to: {kind: Service, name: holdfast, weight: 100}
  port: {targetPort: s3}
  tls: {"insecureEdgeTerminationPolicy":"None","termination":"reencrypt"}
  wildcardPolicy: None
---
# Source: holdfast/templates/fit.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-pre-upgrade
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: fit
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  # `kubectl apply` neither deletes a hook nor can change a Job.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        app.kubernetes.io/component: fit
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
        app.kubernetes.io/version: 0.4.0
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - kubernetes
        - drain
        - --statefulset=holdfast
        - --namespace=$(POD_NAMESPACE)
        - --keep=6
        - --size-file=/etc/holdfast/size/replicas
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-3=holdfast-3.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-4=holdfast-4.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-5=holdfast-5.holdfast-peers.$(POD_NAMESPACE).svc:9003
        - name: HOLDFAST_LOG
          value: info
        - name: HOLDFAST_LOG_FORMAT
          value: json
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
          value: /etc/holdfast/secret/root-access-key
        - name: HOLDFAST_ROOT_SECRET_KEY_FILE
          value: /etc/holdfast/secret/root-secret-key
        - name: HOLDFAST_TLS_CERT
          value: /etc/holdfast/tls/tls.crt
        - name: HOLDFAST_TLS_KEY
          value: /etc/holdfast/tls/tls.key
        - name: HOLDFAST_TLS_PLAIN
          value: admin,ops
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: fit
        ports: []
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /etc/holdfast/tls
          name: tls
          readOnly: true
        - mountPath: /etc/holdfast/size
          name: release-size
          readOnly: true
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 5
      volumes:
      - name: secret
        secret:
          items:
          - key: cluster-secret
            path: cluster-secret
          - key: root-access-key
            path: root-access-key
          - key: root-secret-key
            path: root-secret-key
          optional: true
          secretName: holdfast
      - name: peer-tls
        secret:
          optional: true
          secretName: holdfast-peers-tls
      - configMap:
          name: holdfast-ca
          optional: true
        name: ca
      - name: tls
        secret:
          optional: true
          secretName: holdfast-s3-tls
      - configMap:
          name: holdfast-size
          optional: true
        name: release-size
