{{- include "holdfast.resolve" . }}
{{- if (.Values.claims).enabled }}
{{- $account := printf "%s-claims" .Release.Name }}
{{- $prefix := printf "holdfast:%s:%s" .Release.Namespace .Release.Name }}
{{- $labels := include "holdfast.labels" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels:
    {{- $labels | nindent 4 }}
automountServiceAccountToken: false
---
# What the provisioner needs in the whole cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}:provisioner
  labels:
    {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch]}
  - {apiGroups: [objectbucket.io], resources: [objectbucketclaims], verbs: [get, list, watch]}
  - {apiGroups: [objectbucket.io], resources: [objectbuckets], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [objectbucket.io], resources: [objectbuckets/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
# What it needs in the namespaces that it serves. It can neither read nor change a Secret.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}:binder
  labels:
    {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [objectbucket.io], resources: [objectbucketclaims, objectbucketclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [create]}
{{- $bindings := list (dict "role" "provisioner") }}
{{- range .Values.claims.namespaces | default (list "") }}
{{- $bindings = append $bindings (dict "role" "binder" "namespace" .) }}
{{- end }}
{{- range $bindings }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "ClusterRoleBinding" "RoleBinding" (empty .namespace) }}
metadata:
  name: {{ $prefix }}:{{ .role }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ $prefix }}:{{ .role }}"}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
{{- /* Kubernetes adds these rules to its roles `view`, `edit` and `admin`, so that teams can manage their own claims. */}}
{{- range $role, $verbs := dict "view" "get, list, watch" "edit" "create, update, patch, delete, deletecollection" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}:{{ $role }}-claims
  labels:
    {{- $labels | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
  - {apiGroups: [objectbucket.io], resources: [objectbucketclaims], verbs: [{{ $verbs }}]}
{{- end }}
{{- end }}
