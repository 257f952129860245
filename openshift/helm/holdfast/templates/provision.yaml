{{- include "holdfast.resolve" . }}
{{- /* Applies `provision` in a hook, so that Helm waits for the result and fails with it. */}}
{{- $provision := .Values.provision | default dict }}
{{- if or $provision.policies $provision.users $provision.groups $provision.targets $provision.buckets .Values.cluster.erasureCoding }}
{{- $parts := dict "root" . "s3" true "component" "provision" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-provision
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: provision
data:
  {{- toYaml (dict "provision.toml" (include "holdfast.provisionFile" . | trim)) | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-provision
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: provision
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    # After the Job that finishes a scale-down, which an invalid policy must not prevent.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The pods may be restarting meanwhile, and applying the file again is harmless.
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
        - name: provision
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [provision, /etc/holdfast/provision/provision.toml]
          ports: []
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          resources:
            {{- include "holdfast.jobResources" . | nindent 12 }}
          volumeMounts:
            - {name: provision, mountPath: /etc/holdfast/provision, readOnly: true}
      volumes:
        - name: provision
          projected:
            sources:
              - configMap: {name: {{ .Release.Name }}-provision}
              {{- range .Values.resolved.keys }}
              - secret:
                  name: {{ quote .secretName }}
                  items: [{key: AWS_SECRET_ACCESS_KEY, path: "keys/{{ .secretName }}"}]
              {{- end }}
              {{- range $target := $provision.targets }}
              {{- with $target.secretKeys }}
              - secret:
                  name: {{ quote $target.secretName }}
                  items:
                    {{- range . }}
                    - {key: {{ . }}, path: "targets/{{ $target.name }}/{{ . }}"}
                    {{- end }}
              {{- end }}
              {{- end }}
        {{- include "holdfast.volumes" $parts | nindent 8 }}
{{- end }}
