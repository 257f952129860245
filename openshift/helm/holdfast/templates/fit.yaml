{{- include "holdfast.resolve" . }}
{{- /*
A pod cannot tell a scale-down from a restart. So a pre-upgrade Job drains the nodes that the smaller StatefulSet will
not have, and a post-upgrade Job removes them from the cluster. A StatefulSet cannot choose which pods go, so the
drain fails the upgrade if the remaining pods would make the loss of a zone worse, unless the values allow that.
*/}}
{{- $shrinks := gt (int .Values.resolved.installed.replicas) (int .Values.replicas.count) }}
{{- if or (eq .Values.replicas.fit "always") (and (eq .Values.replicas.fit "auto") $shrinks) }}
{{- $consent := .Values.replicas.allowSharedZones | default false | ternary "--allow-shared-zones" "" }}
{{- range $hook, $more := dict "pre-upgrade" $consent "post-upgrade" "--remove" }}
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
        {{- include "holdfast.sidecar" $parts | nindent 8 }}
      containers:
        - name: fit
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [cluster, fit, {{ .Values.replicas.count | quote }}{{ with $more }}, {{ . }}{{ end }}]
          ports: []
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          resources:
            {{- include "holdfast.jobResources" . | nindent 12 }}
      volumes:
        {{- include "holdfast.volumes" $parts | nindent 8 }}
{{- end }}
{{- end }}
{{- end }}
