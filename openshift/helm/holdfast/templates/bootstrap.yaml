{{- include "holdfast.resolve" . }}
{{- /*
Empty pods may bootstrap a cluster only until the release has had one. Whenever a pod starts, it reads two ConfigMaps,
of which the second wins. Each can hold a record that no revision owns, so that no rollback or sync takes it back.

- RELEASE-started is Helm's record. A hook Job waits for a quorum, and the next hook creates it. That needs no Role.
- RELEASE-bootstrap has the value of `cluster.bootstrap`. A rendering without the cluster cannot rely on hooks, so the
  Deployment in bootstrap-guard.yaml adds its record here.
*/}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $mode := include "holdfast.bootstrapMode" . }}
{{- $setting := dict "root" . "name" (printf "%s-bootstrap" $name) }}

{{- if not .Values.resolved.connected }}
{{- /* `auto` overrides both records. An older image cannot run the Deployment, and may refuse the variable. */}}
{{- $value := $mode }}
{{- if .Values.resolved.olderImage }}
{{- $value = ternary "never" "" (or (eq $mode "never") (and (not $mode) .Release.IsUpgrade)) }}
{{- end }}
{{- include "holdfast.bootstrapSetting" (merge (dict "value" $value) $setting) }}

{{- else }}
{{- $installed := .Values.resolved.installed }}
{{- $started := dict "root" . "name" (printf "%s-started" $name) }}
{{- /* The upgrade of a parent chart may enable this one again, after its pods and PVCs were deleted. */}}
{{- $claim := printf "%s-%s-0" (include "holdfast.claims" . | fromYamlArray | first).name $name }}
{{- $anew := and .Release.IsUpgrade (not .Chart.IsRoot) (not $installed.spec) (not (lookup "v1" "PersistentVolumeClaim" $namespace $claim)) }}
{{- $recorded := and .Release.IsUpgrade (not $anew) (lookup "v1" "ConfigMap" $namespace $started.name) }}
{{- /* What an older chart has disabled stays so until a hook has recorded it, which `--no-hooks` prevents. */}}
{{- $before := lookup "v1" "ConfigMap" $namespace $setting.name }}
{{- $valueBefore := dig "data" "HOLDFAST_BOOTSTRAP" "" $before }}
{{- $ofOlderChart := or $installed.olderChart (dig "metadata" "annotations" "holdfast.io/inherited" "" $before) }}
{{- $inherited := and (not $mode) (not $recorded) $ofOlderChart (eq $valueBefore "never") }}
{{- $value := ternary "never" "" (or (eq $mode "never") (not (empty $inherited))) }}
{{- include "holdfast.bootstrapSetting" (merge (dict "value" $value "inherited" $inherited) $setting) }}

{{- /* A new release, or one that asks for a new cluster, forgets the earlier cluster. */}}
{{- $events := ternary "pre-install,pre-upgrade,post-delete" "pre-install,post-delete" (or (eq $mode "auto") $anew) }}
{{- include "holdfast.deletion" (dict "apiVersion" "v1" "kind" "ConfigMap" "name" $started.name "events" $events) }}

{{- /* Helm keeps a value that another tool has left. If that contradicts this revision, it creates the ConfigMap again. */}}
{{- if eq $valueBefore (ternary "never" "auto" (eq $mode "auto")) }}
{{- include "holdfast.deletion" (dict "apiVersion" "v1" "kind" "ConfigMap" "name" $setting.name "events" "pre-install,pre-upgrade") }}
{{- end }}

{{- if $inherited }}
{{- include "holdfast.bootstrapSetting" (merge (dict "value" "never" "events" "pre-upgrade") $started) }}
{{- else if not (or $mode $recorded) }}
{{- $events := "post-install,post-upgrade,post-rollback" }}
{{- include "holdfast.bootstrapSetting" (merge (dict "value" "never" "events" $events) $started) }}
{{- include "holdfast.hookJob" (dict "root" . "name" "quorum" "component" "quorum" "events" $events "weight" -2 "args" (list "bucket" "list")) }}

{{- /*
A StatefulSet replaces one pod and waits until it is ready, which needs the others too. So while the cluster has not
started, all pods are replaced at once, and a corrected value takes effect. The PVCs stay.
*/}}
{{- if and .Release.IsUpgrade $installed.set $installed.stuck }}
{{- $spec := set (deepCopy $installed.set.spec) "replicas" 0 }}
{{- include "holdfast.deletion" (dict "apiVersion" "apps/v1" "kind" "StatefulSet" "name" $name "events" "pre-upgrade" "spec" $spec) }}
{{- end }}
{{- end }}
{{- end }}
