{{- /* In a ConfigMap, so that the first upgrade does not change the pod template: a pod reads it when it next starts. */ -}}
{{- $bootstrap := .Values.cluster.bootstrap | default (ternary "never" "auto" (and .Release.IsUpgrade (empty (.Values.restore).from))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-bootstrap
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: replica
{{- /* `auto` is the default and is left unset, because older images refuse variables that they do not know. */}}
data: {{ ternary "{HOLDFAST_BOOTSTRAP: never}" "{}" (eq $bootstrap "never") }}
