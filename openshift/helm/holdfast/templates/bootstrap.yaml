{{- include "holdfast.resolve" . }}
{{- /*
Empty pods may bootstrap a cluster only until the release has had one. A pod reads this ConfigMap whenever it starts, and
the Deployment in bootstrap-guard.yaml adds HOLDFAST_BOOTSTRAP=never once the cluster exists. No revision owns that key,
so no rollback or sync takes it back, not even a rollback to the chart of 0.3.0, whose pods read the same ConfigMap.
*/}}
{{- $name := printf "%s-bootstrap" .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $resolved := .Values.resolved }}
{{- $installed := $resolved.installed }}
{{- $mode := include "holdfast.bootstrapMode" . }}
{{- $live := lookup "v1" "ConfigMap" $namespace $name }}
{{- $recorded := eq (dig "data" "HOLDFAST_BOOTSTRAP" "" $live) "never" }}
{{- /* An older chart owns the key, so this upgrade removes it. Without a ready pod, nothing would restore it. */}}
{{- $ofOlderChart := or $installed.olderChart (dig "metadata" "annotations" "holdfast.io/inherited" "" $live) }}
{{- $inherited := and (not $mode) $recorded (not (empty $ofOlderChart)) (not $installed.ready) }}

{{- $value := "" }}
{{- if or (eq $mode "never") $inherited }}
{{- $value = "never" }}
{{- else if $resolved.olderImage }}
{{- /* It cannot run the Deployment, so the first upgrade of a running cluster disables bootstrap. */}}
{{- if and (not $mode) .Release.IsUpgrade (or $recorded $installed.ready (not $resolved.connected)) }}{{ $value = "never" }}{{ end }}
{{- else if not $resolved.connected }}
{{- /* Argo CD and kubectl overwrite the record with `auto`. Helm 4 would report a conflict, so it gets the hook below. */}}
{{- $value = $mode }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: replica
  {{- if $inherited }}
  annotations: {holdfast.io/inherited: "true"}
  {{- end }}
data: {{ if $value }}{HOLDFAST_BOOTSTRAP: {{ $value }}}{{ else }}{}{{ end }}

{{- /* An upgrade that asks for a new cluster creates the ConfigMap again. A rollback to it does not. */}}
{{- if and (eq $mode "auto") $recorded }}
{{- include "holdfast.deletion" (dict "apiVersion" "v1" "kind" "ConfigMap" "name" $name "events" "pre-upgrade") }}
{{- end }}

{{- if and $resolved.connected (not $mode) (not $recorded) }}
{{- /* Helm fails if the cluster does not start. */}}
{{- include "holdfast.hookJob" (dict "root" . "name" "quorum" "component" "quorum" "events" "post-install,post-upgrade" "weight" -2 "args" (list "bucket" "list")) }}

{{- /*
A StatefulSet replaces one pod and waits until it is ready, which needs the others too. So while the cluster has not
started, all pods are replaced at once, and a corrected value takes effect. The PVCs stay.
*/}}
{{- if and .Release.IsUpgrade $installed.set $installed.stuck }}
{{- $spec := set (deepCopy $installed.set.spec) "replicas" 0 }}
{{- include "holdfast.deletion" (dict "apiVersion" "apps/v1" "kind" "StatefulSet" "name" .Release.Name "events" "pre-upgrade" "spec" $spec) }}
{{- end }}
{{- end }}
