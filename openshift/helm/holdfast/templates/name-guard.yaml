{{- include "holdfast.resolve" . }}
{{- /*
Refuses to rename a cluster in a rendering without the cluster, which cannot look for the old name (see _name.tpl).
The name of this ConfigMap does not depend on the overrides, and Kubernetes refuses to change its data. Argo CD applies it
in an earlier wave than the pods, so the sync ends before it has changed them.
*/}}
{{- if not .Values.resolved.connected }}
{{- $alias := ternary "" (printf "-%s" .Chart.Name | lower | replace "_" "-") (eq .Chart.Name "holdfast") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Values.resolved.releaseName }}{{ $alias }}-fixed-name
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: replica
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data: {name: {{ quote .Release.Name }}}
{{- end }}
