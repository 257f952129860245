{{- include "holdfast.resolve" . }}
{{- /*
One configuration file per zone. A replica mounts the directory named after its Kubernetes node as its working
directory, and reads `holdfast.toml` there. On an unlisted node that directory is empty, and the replica still starts.
*/}}
{{- with .Values.resolved.zones }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-zones
  labels:
    {{- include "holdfast.labels" $ | nindent 4 }}
    app.kubernetes.io/component: replica
data:
  {{- range values . | uniq | sortAlpha }}
  {{ quote . }}: {{ printf "zone = %s\n" (toJson .) | toJson }}
  {{- end }}
{{- end }}
