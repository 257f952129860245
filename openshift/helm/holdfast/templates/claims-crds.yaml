{{- include "holdfast.resolve" . }}
{{- /*
Rook and OpenShift Data Foundation install the same CRDs, so each is created only if it is missing. Deleting one would
delete every claim, so neither Helm nor Argo CD may.
*/}}
{{- if and (.Values.claims).enabled (dig "installCrds" true .Values.claims) }}
{{- range $crd := .Files.Get "files/claim-crds.yaml" | fromYamlArray }}
{{- $found := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name }}
{{- $exists := or $found ($.Capabilities.APIVersions.Has (printf "objectbucket.io/v1alpha1/%s" $crd.spec.names.kind)) }}
{{- if or (not $exists) (eq (include "holdfast.owns" (dict "root" $ "found" $found)) "true") }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $crd.metadata.name }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
spec:
  {{- toYaml $crd.spec | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
