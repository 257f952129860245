{{/* Completes `image` and `imagePullSecrets` from the chart's version and from `global`. */}}
{{- define "holdfast.resolveImage" -}}
{{- $image := .Values.image }}
{{- $global := .Values.global | default dict }}
{{- /*
`--reuse-values` replaces this chart's defaults with those of the release's first chart, in every later upgrade too. The
defaults of 0.3.0 name a tag. Unlike earlier ones they have `signatureV2`, and unlike later ones they lack `keepTag`.
*/}}
{{- $inherited := and (eq (toString $image.tag) "0.3.0") (hasKey .Values "signatureV2") (not $image.keepTag) }}
{{- $_ := set .Values.resolved "inheritedTag" $inherited }}
{{- if or $inherited (not $image.tag) }}
{{- $_ := set $image "tag" .Chart.AppVersion }}
{{- end }}
{{- /* Releases before 0.4.0 lack `holdfast kubernetes`. */}}
{{- $_ := set .Values.resolved "olderImage" (regexMatch `^v?0\.[0-3]\.` (toString $image.tag)) }}
{{- if and $global.imageRegistry (hasPrefix "ghcr.io/" $image.repository) }}
{{- $_ := set $image "repository" (print (trimSuffix "/" $global.imageRegistry) (trimPrefix "ghcr.io" $image.repository)) }}
{{- end }}
{{- $secrets := .Values.imagePullSecrets | default list }}
{{- range $global.imagePullSecrets }}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- $_ := set .Values "imagePullSecrets" (uniq $secrets) }}
{{- end }}
