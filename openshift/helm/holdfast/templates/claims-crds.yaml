{{- include "holdfast.resolve" . }}
{{- /*
Rook and OpenShift Data Foundation install the same CRDs, so each is created only if it is missing. Deleting one would
delete every claim. Under Helm it is therefore a hook, which no upgrade, rollback or uninstall touches. Argo CD would
replace a hook, so there it is an ordinary object that is never pruned.
*/}}
{{- if and (.Values.claims).enabled (dig "installCrds" true .Values.claims) }}
{{- range $crd := .Files.Get "files/claim-crds.yaml" | fromYamlArray }}
{{- $found := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $crd.metadata.name }}
{{- if not (or $found ($.Capabilities.APIVersions.Has (printf "objectbucket.io/v1alpha1/%s" $crd.spec.names.kind))) }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $crd.metadata.name }}
  annotations:
    helm.sh/resource-policy: keep
    {{- if $.Values.resolved.connected }}
    helm.sh/hook: pre-install,pre-upgrade
    {{- else }}
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    {{- end }}
spec:
  {{- toYaml $crd.spec | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
