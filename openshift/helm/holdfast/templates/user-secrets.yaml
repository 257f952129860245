{{- include "holdfast.resolve" . }}
{{- /*
A Secret for each user, ready for `envFrom`. Like the release's own Secret it is a hook, so rollback and uninstall leave
it alone. It is rendered only if it is missing or out of date, and keeps its secret key.
*/}}
{{- $namespace := .Release.Namespace }}
{{- range $key := ternary .Values.resolved.keys list .Values.resolved.connected }}
{{- $found := lookup "v1" "Secret" $namespace $key.secretName }}
{{- $data := $found.data | default dict }}
{{- $generated := and (not $key.named) (or (not $found) (eq (dig "metadata" "labels" "app.kubernetes.io/component" "" $found) "user")) }}
{{- $id := get $data "AWS_ACCESS_KEY_ID" | b64dec | trim }}
{{- if and $id (ne $id $key.accessKey) }}
{{- fail (printf "The Secret %s has the access key ID %q, but the user %q has %q. Set the user's accessKey to match, or delete the Secret." $key.secretName $id $key.user $key.accessKey) }}
{{- end }}
{{- if and $found (not $generated) (not $data.AWS_SECRET_ACCESS_KEY) }}
{{- fail (printf "The Secret %s of the user %q lacks AWS_SECRET_ACCESS_KEY." $key.secretName $key.user) }}
{{- end }}
{{- $region := include "holdfast.region" $ | b64enc }}
{{- $wanted := dict
  "AWS_ACCESS_KEY_ID" (b64enc $key.accessKey)
  "AWS_SECRET_ACCESS_KEY" ($data.AWS_SECRET_ACCESS_KEY | default (randAlphaNum 40 | b64enc))
  "AWS_ENDPOINT_URL" ($.Values.provision.endpoint | default (include "holdfast.serviceUrl" $) | b64enc)
  "AWS_REGION" $region
  "AWS_DEFAULT_REGION" $region }}
{{- $wanted = merge $wanted $data }}
{{- if and $generated (not (deepEqual $wanted $data)) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $key.secretName }}
  labels:
    {{- include "holdfast.labels" $ | nindent 4 }}
    app.kubernetes.io/component: user
  annotations:
    {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" }}
    {{- toYaml (merge $hook (dig "metadata" "annotations" dict $found)) | nindent 4 }}
data:
  {{- toYaml $wanted | nindent 2 }}
{{- end }}
{{- end }}
