{{/* A ConfigMap `name` with the `value` of HOLDFAST_BOOTSTRAP, if any. With `events`, it is a hook that stays. */}}
{{- define "holdfast.bootstrapSetting" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name }}
  labels:
    {{- include "holdfast.labels" .root | nindent 4 }}
    app.kubernetes.io/component: replica
  {{- with .events }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation
  {{- end }}
  {{- if .inherited }}
  annotations: {holdfast.io/inherited: "true"}
  {{- end }}
data: {{ if .value }}{HOLDFAST_BOOTSTRAP: {{ .value }}}{{ else }}{}{{ end }}
{{- end }}

{{/* Deletes an object at the `events`, with Helm's own rights: Helm replaces it with this hook, and then deletes the hook. */}}
{{- define "holdfast.deletion" }}
---
apiVersion: {{ .apiVersion }}
kind: {{ .kind }}
metadata:
  name: {{ .name }}
  annotations:
    helm.sh/hook: {{ .events }}
    # After the drain, which may refuse the upgrade.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- with .spec }}
{{ toYaml (dict "spec" .) }}
{{- end }}
{{- end }}

{{/*
A hook Job RELEASE-`name` that runs Holdfast with `args` once the cluster has a quorum. With `ownGateway`, the command
starts its gateway and waits for the cluster itself. A Job's name has at most 63 characters.
*/}}
{{- define "holdfast.hookJob" }}
{{- $root := .root }}
{{- $parts := dict "root" $root "s3" true "component" .component }}
{{- $gateway := include "holdfast.sidecar" $parts | fromYamlArray | first }}
{{- $command := merge (dict "name" .component "args" .args "ports" list "terminationMessagePolicy" "FallbackToLogsOnError") (pick $gateway "image" "imagePullPolicy" "securityContext" "resources") }}
{{- $pod := include "holdfast.jobPod" $root | fromYaml }}
{{- $_ := set $pod "restartPolicy" "Never" }}
{{- $_ := set $pod "securityContext" (include "holdfast.podSecurity" $root | fromYaml) }}
{{- $_ := set $pod "initContainers" (list $gateway) }}
{{- $_ := set $pod "containers" (list $command) }}
{{- $_ := set $pod "volumes" (include "holdfast.volumes" $parts | fromYamlArray) }}
{{- if .ownGateway }}
{{- include "holdfast.withoutSidecar" (dict "root" $root "pod" $pod) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $root.Release.Name | trunc (sub 62 (len .name) | int) | trimSuffix "." }}-{{ .name }}
  labels:
    {{- include "holdfast.labels" $root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ .weight | default 0 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  {{- if not $root.Values.resolved.connected }}
  # `kubectl apply` neither deletes a hook nor can change a Job.
  ttlSecondsAfterFinished: 600
  {{- end }}
  template:
    metadata:
      {{- include "holdfast.podMetadata" $parts | nindent 6 }}
    spec:
      {{- toYaml $pod | nindent 6 }}
{{- end }}

{{/* Changes a Job's `pod` for `holdfast kubernetes drain`, which gets the gateway's settings and the recorded size. */}}
{{- define "holdfast.withoutSidecar" }}
{{- $command := merge (first .pod.containers) (pick (first .pod.initContainers) "env" "envFrom" "volumeMounts") }}
{{- $_ := unset .pod "initContainers" }}
{{- $_ := set .pod "terminationGracePeriodSeconds" 5 }}

{{- $size := dict "name" (printf "%s-size" .root.Release.Name) "optional" true }}
{{- $_ := set .pod "volumes" (append .pod.volumes (dict "name" "release-size" "configMap" $size)) }}
{{- $mount := dict "name" "release-size" "mountPath" "/etc/holdfast/size" "readOnly" true }}
{{- $_ := set $command "volumeMounts" (append $command.volumeMounts $mount) }}

{{- /* Before a first sync, the release has no ServiceAccount, and its Secrets and ConfigMaps may be missing too. */}}
{{- if not .root.Values.resolved.connected }}
{{- $_ := unset .pod "serviceAccountName" }}
{{- $sources := concat .pod.volumes ($command.envFrom | default list) }}
{{- range .pod.volumes }}{{ $sources = concat $sources ((.projected).sources | default list) }}{{ end }}
{{- range $command.env }}{{ $sources = append $sources (.valueFrom | default dict) }}{{ end }}
{{- range $sources }}
{{- range pick . "secret" "configMap" "secretRef" "configMapRef" "secretKeyRef" "configMapKeyRef" }}{{ $_ := set . "optional" true }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
