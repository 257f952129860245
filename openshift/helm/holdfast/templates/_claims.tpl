{{/* The `provisioner` of this release's StorageClasses. */}}
{{- define "holdfast.provisioner" -}}
{{ .Release.Namespace }}.holdfast.io/{{ .Release.Name }}
{{- end }}

{{/* No key of a claim's ConfigMap names the scheme, so applications infer it from the port. */}}
{{- define "holdfast.bucketPort" -}}
{{ ternary 80 443 (eq (include "holdfast.plain" .) "true") }}
{{- end }}

{{/* `true` if the object `found`, which `lookup` has returned, belongs to this release. */}}
{{- define "holdfast.owns" -}}
{{- $annotations := dig "metadata" "annotations" dict .found }}
{{- and (eq (get $annotations "meta.helm.sh/release-name") .root.Release.Name) (eq (get $annotations "meta.helm.sh/release-namespace") .root.Release.Namespace) }}
{{- end }}

{{/* The StorageClasses to `create`, and the names of the default ones that are `taken` by something else. */}}
{{- define "holdfast.bucketClasses" -}}
{{- $create := .Values.claims.storageClasses | default list }}
{{- $taken := list }}
{{- if not $create }}
{{- range $name := list "holdfast" "rook-ceph-bucket" "openshift-storage.noobaa.io" }}
{{- $found := lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- if and $found (ne (include "holdfast.owns" (dict "root" $ "found" $found)) "true") }}
{{- $taken = append $taken $name }}
{{- else }}
{{- $create = append $create (dict "name" $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson (dict "create" $create "taken" $taken) }}
{{- end }}
