{{- include "holdfast.resolve" . }}
{{- /*
Finalizes an upgrade, which ends the possibility of a rollback. Helm starts this hook before the rollout has finished, so
the command waits until no older pod is left. It does nothing if the cluster already has the format.
*/}}
{{- if .Values.cluster.format }}
{{- $parts := dict "root" . "s3" true "component" "finalize" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-finalize
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: finalize
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # After the Job that finishes a scale-down, because the nodes that it removes are down.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The Job outlives a `helm upgrade` that times out, so its waiting is limited.
  backoffLimit: 1
  activeDeadlineSeconds: 900
  template:
    metadata:
      {{- include "holdfast.podMetadata" $parts | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.jobPod" . | nindent 6 }}
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
      initContainers:
        {{- include "holdfast.sidecar" $parts | nindent 8 }}
      containers:
        - name: finalize
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [cluster, finalize, --yes, --format, {{ .Values.cluster.format | int | quote }}, --wait, "400"]
          ports: []
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          resources:
            {{- include "holdfast.jobResources" . | nindent 12 }}
      volumes:
        {{- include "holdfast.volumes" $parts | nindent 8 }}
{{- end }}
