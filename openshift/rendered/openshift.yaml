apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
rules:
- apiGroups:
  - apps
  resourceNames:
  - holdfast
  resources:
  - statefulsets
  verbs:
  - get
- apiGroups:
  - ""
  resourceNames:
  - holdfast-bootstrap
  resources:
  - configmaps
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: holdfast-bootstrap
subjects:
- kind: ServiceAccount
  name: holdfast-bootstrap
---
apiVersion: v1
data:
  HOLDFAST_LOG: info
  HOLDFAST_LOG_FORMAT: json
  HOLDFAST_REPLICAS: "3"
  HOLDFAST_SHARDS: "4"
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
---
apiVersion: v1
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
---
apiVersion: v1
kind: ConfigMap
metadata:
  annotations:
    service.beta.openshift.io/inject-cabundle: "true"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-ca
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-s3-tls
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  ports:
  - name: s3
    port: 9000
    protocol: TCP
    targetPort: s3
  - name: ops
    port: 9002
    protocol: TCP
    targetPort: ops
  selector:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: holdfast-peers-tls
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-peers
spec:
  clusterIP: None
  ports:
  - name: peers
    port: 9003
    protocol: TCP
    targetPort: peers
  - name: ops
    port: 9002
    protocol: TCP
    targetPort: ops
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
spec:
  replicas: 1
  revisionHistoryLimit: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: bootstrap
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/component: bootstrap
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - kubernetes
        - disable-bootstrap
        - --statefulset=holdfast
        - --namespace=$(POD_NAMESPACE)
        - --service-account=/etc/holdfast/kubernetes
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        name: holdfast
        ports: []
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/holdfast/kubernetes
          name: kubernetes
          readOnly: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast-bootstrap
      terminationGracePeriodSeconds: 1
      volumes:
      - name: kubernetes
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3600
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-gateway
spec:
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: holdfast
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: gateway
                  app.kubernetes.io/name: holdfast
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - gateway
        env:
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: HOLDFAST_TLS_CERT
          value: /etc/holdfast/tls/tls.crt
        - name: HOLDFAST_TLS_KEY
          value: /etc/holdfast/tls/tls.key
        - name: HOLDFAST_TLS_PLAIN
          value: admin,ops
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        - name: HOLDFAST_ROOT_ACCESS_KEY_FILE
          value: /etc/holdfast/secret/root-access-key
        - name: HOLDFAST_ROOT_SECRET_KEY_FILE
          value: /etc/holdfast/secret/root-secret-key
        envFrom:
        - configMapRef:
            name: holdfast
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 10
          terminationGracePeriodSeconds: 30
          timeoutSeconds: 10
        name: holdfast
        ports:
        - containerPort: 9000
          name: s3
          protocol: TCP
        - containerPort: 9004
          name: console
          protocol: TCP
        - containerPort: 9002
          name: ops
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /health/ready
            port: ops
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 1
          terminationGracePeriodSeconds: 30
        volumeMounts:
        - mountPath: /etc/holdfast/tls
          name: tls
          readOnly: true
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: gateway
            app.kubernetes.io/name: holdfast
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: tls
        secret:
          secretName: holdfast-s3-tls
      - name: peer-tls
        secret:
          secretName: holdfast-peers-tls
      - configMap:
          name: holdfast-ca
        name: ca
      - name: secret
        secret:
          items:
          - key: cluster-secret
            path: cluster-secret
          - key: root-access-key
            path: root-access-key
          - key: root-secret-key
            path: root-secret-key
          secretName: holdfast
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  serviceName: holdfast-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/part-of: holdfast
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: replica
                app.kubernetes.io/name: holdfast
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - replica
        env:
        - name: HOLDFAST_PEER_CERT
          value: /etc/holdfast/peer-tls/tls.crt
        - name: HOLDFAST_PEER_KEY
          value: /etc/holdfast/peer-tls/tls.key
        - name: HOLDFAST_PEER_CA
          value: /etc/holdfast/ca/service-ca.crt
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HOLDFAST_NAME
          value: $(POD_NAME)
        - name: HOLDFAST_PEERS
          value: holdfast-0=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-1=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:9003,holdfast-2=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:9003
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
        - name: HOLDFAST_CLUSTER_SECRET_FILE
          value: /etc/holdfast/secret/cluster-secret
        - name: HOLDFAST_OTHER_CLUSTER_SECRET
          valueFrom:
            secretKeyRef:
              key: other-cluster-secret
              name: holdfast
              optional: true
        envFrom:
        - configMapRef:
            name: holdfast-bootstrap
        - configMapRef:
            name: holdfast
        image: ghcr.io/holdfast-s3/holdfast:0.4.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            exec:
              command:
              - /usr/bin/holdfast
              - cluster
              - drained
              - --wait
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 10
          terminationGracePeriodSeconds: 30
          timeoutSeconds: 10
        name: holdfast
        ports:
        - containerPort: 9003
          name: peers
          protocol: TCP
        - containerPort: 9002
          name: ops
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /health/ready
            port: ops
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: 500m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 150
          httpGet:
            path: /health/live
            port: ops
          periodSeconds: 2
          terminationGracePeriodSeconds: 30
        volumeMounts:
        - mountPath: /etc/holdfast/peer-tls
          name: peer-tls
          readOnly: true
        - mountPath: /etc/holdfast/ca
          name: ca
          readOnly: true
        - mountPath: /data
          name: data
        - mountPath: /etc/holdfast/secret
          name: secret
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: holdfast
      terminationGracePeriodSeconds: 3600
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: replica
            app.kubernetes.io/name: holdfast
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: peer-tls
        secret:
          secretName: holdfast-peers-tls
      - configMap:
          name: holdfast-ca
        name: ca
      - name: secret
        secret:
          items:
          - key: cluster-secret
            path: cluster-secret
          secretName: holdfast
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/component: replica
        app.kubernetes.io/name: holdfast
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 100Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: holdfast
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-gateway
spec:
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 300
  maxReplicas: 6
  metrics:
  - resource:
      name: cpu
      target:
        averageUtilization: 75
        type: Utilization
    type: Resource
  minReplicas: 2
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: holdfast-gateway
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: bootstrap
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-bootstrap
spec:
  egress:
  - ports:
    - port: 443
      protocol: TCP
    - port: 6443
      protocol: TCP
    - port: 8443
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: bootstrap
      app.kubernetes.io/name: holdfast
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-gateway
spec:
  egress:
  - ports:
    - port: 9003
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: replica
          app.kubernetes.io/name: holdfast
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  - ports:
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
    to:
    - namespaceSelector: {}
  ingress:
  - ports:
    - port: s3
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: ops
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: holdfast
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: replica
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast-replica
spec:
  egress:
  - ports:
    - port: 9003
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: replica
          app.kubernetes.io/name: holdfast
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  - ports:
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
    to:
    - namespaceSelector: {}
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: holdfast
    ports:
    - port: peers
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: ops
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: replica
      app.kubernetes.io/name: holdfast
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  annotations:
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
    haproxy.router.openshift.io/timeout: 10m
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/part-of: holdfast
  name: holdfast
spec:
  port:
    targetPort: s3
  tls:
    insecureEdgeTerminationPolicy: None
    termination: reencrypt
  to:
    kind: Service
    name: holdfast
    weight: 100
  wildcardPolicy: None
