{{- include "holdfast.resolve" . }}
{{- /*
A pod cannot tell a scale-down from a restart. So a hook drains the nodes that the smaller StatefulSet will not have, and
a later one removes them from the cluster. A StatefulSet cannot choose which pods go, so the drain fails if the remaining
pods would make the loss of a zone worse, unless the values allow that.

Only `helm upgrade` sees the number of replicas that it replaces. A rollback runs the hooks that were rendered for its
target, and Argo CD renders without the cluster. Their Jobs ask the cluster for its members. If it does not respond, they
look for surplus pods in DNS and in this ConfigMap.
*/}}
{{- $values := .Values }}
{{- $installed := $values.resolved.installed }}
{{- $count := int $values.replicas.count }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-size
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: fit
data:
  rollback-hooks-since: {{ quote $installed.hooksSince }}
  replicas: {{ quote $count }}

{{- if ne $values.replicas.fit "never" }}
{{- $job := dict "root" . "component" "fit" }}
{{- $consent := ternary (list "--allow-shared-zones") list ($values.replicas.allowSharedZones | default false) }}
{{- $drain := concat (list "cluster" "fit" (toString $count)) $consent }}
{{- $before := ternary "pre-rollback" "pre-upgrade" $values.resolved.connected }}
{{- $after := list }}
{{- /* `fit` refuses fewer nodes than copies, and a restore may have no quorum for hours. */}}
{{- if and (ge (mul $count (max 1 ($values.replicas.disks | default 1))) (int64 $values.cluster.copies)) (not ($values.restore).from) }}
{{- $after = list (ternary "post-rollback" "post-upgrade" $values.resolved.connected) }}
{{- end }}
{{- if and $values.resolved.connected (or (gt (int $installed.replicas) $count) (eq $values.replicas.fit "always")) }}
{{- include "holdfast.hookJob" (merge (dict "name" "pre-upgrade" "events" "pre-upgrade" "args" $drain) $job) }}
{{- $after = append $after "post-upgrade" }}
{{- end }}

{{- /* Release 0.3.0 advised these values for Argo CD. They cannot start a cluster, and work with an image of any tag. */}}
{{- $always := and (not $values.resolved.connected) (eq $values.replicas.fit "always") (eq ($values.cluster.bootstrap | default "") "never") (not ($values.restore).from) }}
{{- if not (or $always $values.resolved.olderImage) }}
{{- $target := list (print "--statefulset=" .Release.Name) "--namespace=$(POD_NAMESPACE)" (print "--keep=" $count) }}
{{- $args := concat (list "kubernetes" "drain") $target (list "--size-file=/etc/holdfast/size/replicas") $consent }}
{{- include "holdfast.hookJob" (merge (dict "name" $before "events" $before "args" $args "ownGateway" true) $job) }}
{{- else if or $values.resolved.connected (eq $values.replicas.fit "always") }}
{{- /* This Job always needs a quorum, so it would block a first sync. */}}
{{- include "holdfast.hookJob" (merge (dict "name" $before "events" $before "args" $drain) $job) }}
{{- end }}
{{- range $after }}
{{- include "holdfast.hookJob" (merge (dict "name" . "events" . "args" (list "cluster" "fit" (toString $count) "--remove")) $job) }}
{{- end }}

{{- /* Revisions of an older chart have no such hooks. Helm refuses a rollback to those that are no longer in its history. */}}
{{- range $installed.unsafeRevisions }}
{{- include "holdfast.deletion" (dict "apiVersion" "v1" "kind" "Secret" "name" .metadata.name "events" "pre-upgrade") }}
{{- end }}
{{- end }}
