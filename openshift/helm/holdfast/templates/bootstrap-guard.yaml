{{- include "holdfast.resolve" . }}
{{- /*
Disables bootstrap once a replica is ready, in a rendering without the cluster (see bootstrap.yaml). It is not a hook,
which `kubectl apply` would create at once. It is not a Job, which a corrected value could not change. Its pod gets no Secret.
*/}}
{{- if not (or .Values.resolved.connected (include "holdfast.bootstrapMode" .) .Values.resolved.olderImage) }}
{{- $name := printf "%s-bootstrap" .Release.Name }}
{{- $labels := printf "%s\napp.kubernetes.io/component: bootstrap" (include "holdfast.labels" .) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote .Release.Name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ quote $name }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  # Without a namespace, the subject is in that of the RoleBinding.
  - {kind: ServiceAccount, name: {{ $name }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  replicas: 1
  revisionHistoryLimit: 2
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: bootstrap
  template:
    metadata:
      {{- include "holdfast.podMetadata" (dict "root" . "component" "bootstrap") | nindent 6 }}
    spec:
      {{- set (include "holdfast.jobPod" . | fromYaml) "serviceAccountName" $name | toYaml | nindent 6 }}
      terminationGracePeriodSeconds: 1
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
      containers:
        - name: holdfast
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - kubernetes
            - disable-bootstrap
            - --statefulset={{ .Release.Name }}
            - --namespace=$(POD_NAMESPACE)
            - --service-account=/etc/holdfast/kubernetes
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports: []
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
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
# Egress to the Kubernetes API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: bootstrap
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
        {{- range (.Values.claims).apiPorts | default (list 443 6443 8443) }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
{{- end }}
