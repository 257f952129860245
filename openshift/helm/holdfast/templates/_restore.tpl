{{/* `auto`, `never`, or empty if bootstrap is allowed until the release has had a cluster. A restore creates a cluster. */}}
{{- define "holdfast.bootstrapMode" -}}
{{ ternary (.Values.cluster.bootstrap | default "") "auto" (empty (.Values.restore).from) }}
{{- end }}

{{/* Environment variables with which empty replicas restore a backup. After `--reuse-values`, keys may be missing. */}}
{{- define "holdfast.restoreEnv" -}}
{{- with .Values.restore }}
{{- if .from }}
- {name: HOLDFAST_RESTORE_FROM, value: {{ quote .from }}}
{{- with .backup }}
- {name: HOLDFAST_RESTORE_BACKUP, value: {{ quote . }}}
{{- end }}
{{- with .endpoint }}
- {name: HOLDFAST_RESTORE_ENDPOINT, value: {{ quote . }}}
{{- end }}
{{- if kindIs "bool" .erasureCoding }}
- {name: HOLDFAST_RESTORE_ERASURE, value: {{ ternary "on" "off" .erasureCoding | quote }}}
{{- end }}
{{- if .allowSharedZones }}
- {name: HOLDFAST_RESTORE_ALLOW_SHARED_ZONES, value: "true"}
{{- end }}
{{- if .skipDamaged }}
- {name: HOLDFAST_RESTORE_SKIP_DAMAGED, value: "true"}
{{- end }}
{{- if hasPrefix "s3://" .from }}
{{- $secret := .secretName | default "holdfast-backup" }}
- {name: AWS_REGION, value: {{ .region | default "us-east-1" | quote }}}
- name: AWS_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: access-key}}
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: secret-key}}
{{- end }}
{{- if include "holdfast.restoreCa" $ }}
- {name: SSL_CERT_FILE, value: /etc/holdfast/backup-ca/ca.crt}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The source of the CA bundle for the store that is being restored from, if it has one. */}}
{{- define "holdfast.restoreCa" -}}
{{- if hasPrefix "s3://" ((.Values.restore).from | default "") }}
{{- include "holdfast.caSource" (dict "ca" .Values.restore.ca "value" "restore.ca") }}
{{- end }}
{{- end }}
