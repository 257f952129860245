{{- include "holdfast.resolve" . }}
{{- if (.Values.claims).enabled }}
{{- $parts := dict "root" . "s3" false "component" "claims" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-claims
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: claims
spec:
  # One provisioner at a time. Bound claims do not depend on it.
  replicas: 1
  strategy: {type: Recreate}
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: claims
  template:
    metadata:
      {{- include "holdfast.podMetadata" $parts | nindent 6 }}
    spec:
      {{- set (include "holdfast.jobPod" . | fromYaml) "serviceAccountName" (printf "%s-claims" .Release.Name) | toYaml | nindent 6 }}
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
      containers:
        - name: holdfast
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - claims
            - --provisioner={{ include "holdfast.provisioner" . }}
            - --bucket-host={{ .Release.Name }}.{{ .Release.Namespace }}.svc
            - --bucket-port={{ include "holdfast.bucketPort" . }}
            - --service-account=/etc/holdfast/kubernetes
            {{- with .Values.claims.namespaces }}
            - --namespaces={{ join "," . }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          env:
            {{- include "holdfast.environment" (set (omit $parts "own") "own" (include "holdfast.env" .)) | nindent 12 }}
          ports:
            - {name: ops, containerPort: 9002, protocol: TCP}
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          {{- include "holdfast.probes" . | nindent 10 }}
          resources:
            {{- include "holdfast.jobResources" . | nindent 12 }}
          volumeMounts:
            {{- include "holdfast.mounts" $parts | nindent 12 }}
            - {name: kubernetes, mountPath: /etc/holdfast/kubernetes, readOnly: true}
      volumes:
        {{- include "holdfast.volumes" $parts | nindent 8 }}
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
---
# Egress to the Kubernetes API. The rules common to all pods are in the release's main NetworkPolicy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-claims
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: claims
spec:
  podSelector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: claims
  policyTypes: [Ingress, Egress]
  ingress: []
  egress:
    - ports:
        {{- range .Values.claims.apiPorts | default (list 443 6443 8443) }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
{{- if .Values.monitoring.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-claims
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "holdfast.selector" . | nindent 4 }}
    app.kubernetes.io/component: claims
  ports:
    - {name: ops, port: 9002, targetPort: ops, protocol: TCP}
{{- end }}
{{- range (include "holdfast.bucketClasses" . | fromJson).create }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  labels:
    {{- include "holdfast.labels" $ | nindent 4 }}
provisioner: {{ include "holdfast.provisioner" $ }}
reclaimPolicy: {{ .reclaimPolicy | default "Retain" }}
{{- with omit . "name" "reclaimPolicy" }}
parameters:
  {{- range $key, $value := . }}
  {{ $key }}: {{ include "holdfast.setting" $value | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
