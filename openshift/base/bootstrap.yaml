# Once a replica is ready, the Deployment adds HOLDFAST_BOOTSTRAP=never to this ConfigMap, so that pods that lose their
# volumes never create a second cluster. No manifest has that key, so applying one again or reverting a commit keeps it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [holdfast], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [holdfast-bootstrap], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: holdfast-bootstrap}
subjects:
  # Without a namespace, the subject is in that of the RoleBinding.
  - {kind: ServiceAccount, name: holdfast-bootstrap}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
spec:
  replicas: 1
  revisionHistoryLimit: 2
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
    spec:
      serviceAccountName: holdfast-bootstrap
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: holdfast
          image: ghcr.io/holdfast-s3/holdfast:0.4.0
          imagePullPolicy: IfNotPresent
          args:
            - kubernetes
            - disable-bootstrap
            - --statefulset=holdfast
            - --namespace=$(POD_NAMESPACE)
            - --service-account=/etc/holdfast/kubernetes
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports: []
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: kubernetes, mountPath: /etc/holdfast/kubernetes, readOnly: true}
      volumes:
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
---
# Egress to the Kubernetes API, on its usual ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-bootstrap
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap, app.kubernetes.io/part-of: holdfast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: bootstrap}
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
        - {port: 8443, protocol: TCP}
