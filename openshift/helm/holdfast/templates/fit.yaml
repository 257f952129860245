{{- include "holdfast.resolve" . }}
{{- /*
A pod cannot tell a scale-down from a restart. So a pre-upgrade Job drains the nodes that the smaller StatefulSet will
not have, and a post-upgrade Job removes them from the cluster. Each Job runs the command with its own gateway as a
sidecar, which provides the admin API.
*/}}
{{- $now := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $shrinks := and $now (gt (int $now.spec.replicas) (int .Values.replicas.count)) }}
{{- if or (eq .Values.replicas.fit "always") (and (eq .Values.replicas.fit "auto") $shrinks) }}
{{- range $hook, $more := dict "pre-upgrade" "" "post-upgrade" "--remove" }}
{{- with $ }}
{{- $parts := dict "root" . "s3" true "component" "fit" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-{{ $hook }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: fit
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  template:
    metadata:
      {{- include "holdfast.podMetadata" $parts | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.jobPod" . | nindent 6 }}
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
      initContainers:
        - name: gateway
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # A sidecar: it runs alongside the command and stops with it.
          restartPolicy: Always
          args: [gateway]
          {{- include "holdfast.gatewayEnv" $parts | nindent 10 }}
          ports:
            - {name: ops, containerPort: 9002, protocol: TCP}
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          startupProbe:
            httpGet: {path: /health/ready, port: ops}
            periodSeconds: 2
            failureThreshold: 150
          resources: &resources
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            {{- include "holdfast.mounts" $parts | nindent 12 }}
      containers:
        - name: fit
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [cluster, fit, {{ .Values.replicas.count | quote }}{{ with $more }}, {{ . }}{{ end }}]
          ports: []
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          resources: *resources
      volumes:
        {{- include "holdfast.volumes" $parts | nindent 8 }}
{{- end }}
{{- end }}
{{- end }}
