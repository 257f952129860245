{{/*
The volumes of a replica pod, as a list of `name`, `path`, `storage`, `storageClass` and the `value` that sets the last
two. After `--reuse-values`, the keys `disks` and `metadata` may be missing.
*/}}
{{- define "holdfast.claims" -}}
{{- $replicas := .Values.replicas }}
{{- $disk := dict "storage" $replicas.storage "storageClass" $replicas.storageClass "value" "replicas" }}
{{- $claims := list }}
{{- range untilStep 1 (add1 ($replicas.disks | default 0) | int) 1 }}
{{- $claims = append $claims (merge (dict "name" (printf "disk%d" .) "path" (printf "/disks/disk%d" .)) $disk) }}
{{- end }}
{{- if ($replicas.metadata).storage }}
{{- if not $claims }}{{ fail "replicas.metadata needs replicas.disks, which may be 1" }}{{ end }}
{{- $class := $replicas.metadata.storageClass | default "" }}
{{- $claims = append $claims (dict "name" "metadata" "path" "/metadata" "storage" $replicas.metadata.storage "storageClass" $class "value" "replicas.metadata") }}
{{- end }}
{{- toYaml ($claims | default (list (merge (dict "name" "data" "path" "/data") $disk))) }}
{{- end }}

{{/* The variables that locate a replica's data. */}}
{{- define "holdfast.dataEnv" -}}
{{- with .Values.replicas.disks -}}
- {name: HOLDFAST_DISKS, value: "/disks/disk{1...{{ . }}}"}
{{- if $.Values.replicas.allowSharedFileSystem }}
- {name: HOLDFAST_DISKS_CHECK, value: mounted}
{{- end }}
{{- if ($.Values.replicas.metadata).storage }}
- {name: HOLDFAST_DISKS_METADATA, value: /metadata}
{{- end }}
{{- else -}}
- {name: HOLDFAST_DATA, value: /data}
{{- end }}
{{- end }}

{{/* Refuses a change of layout, after which the pods would not find their data. Explains a change of `disks`. */}}
{{- define "holdfast.checkDisks" -}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $installed := .Values.resolved.installed }}
{{- $wanted := list }}
{{- range include "holdfast.claims" . | fromYamlArray }}{{ $wanted = append $wanted .name }}{{ end }}
{{- $templates := list }}
{{- range dig "spec" "volumeClaimTemplates" list $installed.set }}{{ $templates = append $templates .metadata.name }}{{ end }}
{{- $found := $templates }}
{{- if not $found }}
{{- range $claim := list "data" "disk1" "metadata" }}
{{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "%s-%s-0" $claim $name) }}{{ $found = append $found $claim }}{{ end }}
{{- end }}
{{- end }}
{{- $moves := or (ne (has "data" $found) (has "data" $wanted)) (ne (has "metadata" $found) (has "metadata" $wanted)) }}
{{- if and $found $moves }}
{{- fail (printf "The release has the volumes %s, but these values ask for %s, so the pods would not find their data. To turn replicas.disks or replicas.metadata on or off, install a new release and migrate the buckets." (join ", " $found) (join ", " $wanted)) }}
{{- else if and $templates (ne (len $templates) (len $wanted)) }}
{{- fail (printf "replicas.disks has changed, but a StatefulSet's volume templates are immutable. If it falls, first drain the nodes of the surplus disks. Then run this command, which keeps the pods running, repeat the upgrade, and delete the pods one at a time:\n  kubectl -n %s delete statefulset %s --cascade=orphan" $namespace $name) }}
{{- end }}
{{- end }}
