{{/*
Describes the installed release in `.Values.resolved.installed`: the StatefulSet, its pod `spec`, `volumes` by name and
number of `replicas`, and all `pods` with a node or a gateway that have not finished. While the StatefulSet is deleted to
grow the volumes, its pods stand in for it.
*/}}
{{- define "holdfast.findInstalled" -}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $spec := dig "spec" "template" "spec" dict $set }}
{{- $replicas := dig "spec" "replicas" 0 $set }}
{{- $pods := list }}
{{- if or $set .Release.IsUpgrade }}
{{- range (lookup "v1" "Pod" $namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $ours := and (eq (get $labels "app.kubernetes.io/name") "holdfast") (eq (get $labels "app.kubernetes.io/instance") $name) }}
{{- $isPeer := ne (get $labels "app.kubernetes.io/component") "bootstrap" }}
{{- if and $ours $isPeer (not (has .status.phase (list "Succeeded" "Failed"))) }}
{{- $pods = append $pods . }}
{{- if and (not $set) (eq (get $labels "app.kubernetes.io/component") "replica") }}
{{- $spec = .spec }}
{{- $replicas = max $replicas (.metadata.name | splitList "-" | last | add1) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $volumes := dict }}
{{- range $spec.volumes }}{{ $_ := set $volumes .name . }}{{ end }}
{{- $_ := set .Values.resolved "installed" (dict "set" $set "spec" $spec "volumes" $volumes "replicas" $replicas "pods" $pods) }}
{{- include "holdfast.findRevisions" . }}
{{- include "holdfast.findStuck" . }}
{{- end }}

{{/*
Adds `hooksSince`, the first revision that drains before a rollback to it; `olderChart`, whether the installed revision is
an earlier one; and `unsafeRevisions`, Helm's Secrets of the earlier ones that have fewer replicas than these values.
*/}}
{{- define "holdfast.findRevisions" -}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $installed := .Values.resolved.installed }}
{{- $count := int .Values.replicas.count }}
{{- $size := lookup "v1" "ConfigMap" $namespace (printf "%s-size" $name) }}
{{- $older := and .Release.IsUpgrade (not (empty $installed.spec)) (empty $size) }}
{{- $since := dig "data" "rollback-hooks-since" (ternary .Release.Revision 1 $older) $size | int }}
{{- $recorded := or (eq $count 1) (ge (dig "data" "replicas" 0 $size | int) $count) }}
{{- /* The StatefulSet may have grown already, by `kubectl scale`. */}}
{{- $grows := and (or $size (lt (int $installed.replicas) $count)) (not $recorded) }}
{{- $unsafe := list }}
{{- /* The history of a parent chart is not this chart's to change. */}}
{{- if and .Chart.IsRoot (gt $since 1) (or $grows $older) (ne .Values.replicas.fit "never") }}
{{- /* A revision's values cannot be read. Those before the revision that created the last pod's PVC had fewer replicas. */}}
{{- $claim := (include "holdfast.claims" . | fromYamlArray | first).name }}
{{- $last := lookup "v1" "PersistentVolumeClaim" $namespace (printf "%s-%s-%d" $claim $name (sub $count 1)) }}
{{- $revisions := list }}
{{- $firstSafe := ternary $since 0 $grows }}
{{- range (lookup "v1" "Secret" $namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- if and (eq (get $labels "owner") "helm") (eq (get $labels "name") $name) (lt (int $labels.version) $since) }}
{{- $revisions = append $revisions . }}
{{- if le .metadata.creationTimestamp (dig "metadata" "creationTimestamp" "" $last) }}{{ $firstSafe = max $firstSafe $labels.version }}{{ end }}
{{- end }}
{{- end }}
{{- range $revisions }}
{{- if lt (int .metadata.labels.version) (int $firstSafe) }}{{ $unsafe = append $unsafe . }}{{ end }}
{{- end }}
{{- end }}
{{- $_ := set $installed "hooksSince" $since }}
{{- $_ := set $installed "olderChart" $older }}
{{- $_ := set $installed "unsafeRevisions" $unsafe }}
{{- end }}

{{/* Adds `stuck`: whether there are replica pods and none is ready, as with a wrong image or setting. */}}
{{- define "holdfast.findStuck" -}}
{{- $installed := .Values.resolved.installed }}
{{- $found := false }}
{{- $ready := false }}
{{- range $installed.pods }}
{{- if eq (get .metadata.labels "app.kubernetes.io/component") "replica" }}
{{- $found = true }}
{{- range .status.conditions }}{{ if and (eq .type "Ready") (eq .status "True") }}{{ $ready = true }}{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- $_ := set $installed "stuck" (and $found (not $ready)) }}
{{- end }}

{{/* A Kubernetes quantity in bytes. The API server rewrites sizes, such as 1024Mi to 1Gi. */}}
{{- define "holdfast.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $number := regexFind "^[0-9.]+" . }}
{{- printf "%.0f" (mulf $number (get $units (trimPrefix $number .))) }}
{{- end }}

{{/* Kubernetes refuses changes to volumeClaimTemplates without naming the field. This fails first, with the remedy. */}}
{{- define "holdfast.checkVolumes" -}}
{{- $name := .Release.Name }}
{{- $do := printf "kubectl -n %s" .Release.Namespace }}
{{- include "holdfast.checkDisks" . }}
{{- $claims := dict }}
{{- range include "holdfast.claims" . | fromYamlArray }}{{ $_ := set $claims .name . }}{{ end }}
{{- range dig "spec" "volumeClaimTemplates" list .Values.resolved.installed.set }}
{{- $wanted := get $claims .metadata.name }}
{{- $only := ternary (ternary " grep /metadata- |" " grep /disk |" (eq $wanted.name "metadata")) "" (hasKey $claims "metadata") }}
{{- $size := .spec.resources.requests.storage | toString }}
{{- $class := .spec.storageClassName | default "" }}
{{- $growth := sub (include "holdfast.bytes" $wanted.storage) (include "holdfast.bytes" $size) }}
{{- $orphan := printf "%s delete statefulset %s --cascade=orphan" $do $name }}
{{- if gt $growth 0 }}
{{- $patch := printf `%s get pvc -l app.kubernetes.io/instance=%s,app.kubernetes.io/component=replica -o name |%s xargs %s patch -p '{"spec":{"resources":{"requests":{"storage":"%s"}}}}'` $do $name $only $do $wanted.storage }}
{{- fail (printf "%s.storage grows from %s to %s, but a StatefulSet's volume template is immutable. Run these commands, which keep the pods running, then repeat the upgrade:\n  %s\n  %s" $wanted.value $size $wanted.storage $patch $orphan) }}
{{- else if lt $growth 0 }}
{{- fail (printf "%s.storage is %s, but the release has %s and volumes cannot shrink. Set %s.storage=%s." $wanted.value $wanted.storage $size $wanted.value $size) }}
{{- else if ne $class $wanted.storageClass }}
{{- fail (printf "%s.storageClass is %q, but the release has %q and existing PVCs cannot change their class. To use it for new PVCs only, run this command, which keeps the pods running, then repeat the upgrade:\n  %s" $wanted.value $wanted.storageClass $class $orphan) }}
{{- end }}
{{- end }}
{{- end }}
