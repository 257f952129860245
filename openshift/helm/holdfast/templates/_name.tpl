{{/*
Applies `fullnameOverride` and `nameOverride`. This chart gets its own `.Release`, whose `Name` all objects and selectors
use. The parent chart and other subcharts share the original, which therefore stays as it is.
*/}}
{{- define "holdfast.resolveName" -}}
{{- if and (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail "enabled=false has no effect by itself. In the parent's Chart.yaml, give this dependency `condition: holdfast.enabled`." }}
{{- end }}
{{- $release := .Release.Name }}
{{- $name := $release }}
{{- with .Values.nameOverride }}
{{- $name = ternary $release (printf "%s-%s" $release .) (contains . $release) }}
{{- end }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- /* The name of a CronJob has at most 52 characters, of which `-backup` takes seven. */}}
{{- if and (ne $name $release) (gt (len $name) 45) }}
{{- fail (printf "The name %s has more than 45 characters. Set a shorter fullnameOverride." $name) }}
{{- end }}
{{- include "holdfast.checkName" (dict "root" . "name" $name) }}
{{- $_ := set .Values.resolved "releaseName" $release }}
{{- $_ := set .Values.resolved "nameOverridden" (ne $name $release) }}
{{- $_ := set . "Release" (merge (dict "Name" $name) .Release) }}
{{- end }}

{{/* Refuses to rename an installed release, because Helm would replace its pods with new ones on empty volumes. */}}
{{- define "holdfast.checkName" -}}
{{- $root := .root }}
{{- $namespace := $root.Release.Namespace }}
{{- if and $root.Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" $namespace .name)) }}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- $isHoldfast := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "holdfast" }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $root.Release.Name }}
{{- /* A parent chart may include this one several times, under aliases. */}}
{{- $isOfAlias := eq (dig "metadata" "annotations" "holdfast.io/chart" $root.Chart.Name .) $root.Chart.Name }}
{{- if and $isHoldfast $isOfRelease $isOfAlias }}
{{- fail (printf "These values rename the cluster %s to %s, whose pods would not find their data. Set fullnameOverride=%s." .metadata.name $.name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
