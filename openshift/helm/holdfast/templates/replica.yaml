{{- include "holdfast.resolve" . }}
{{- include "holdfast.checkVolumes" . }}
{{- $claims := include "holdfast.claims" . | fromYamlArray }}
{{- $servers := eq .Values.form "servers" }}
{{- $parts := dict "root" . "s3" $servers "component" "replica" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: replica
  annotations: {holdfast.io/chart: {{ quote .Chart.Name }}}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ .Values.replicas.count }}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  revisionHistoryLimit: 5
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: replica
  template:
    metadata:
      {{- include "holdfast.replicaMetadata" $parts | nindent 6 }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 3600
      {{- with .Values.replicas.runtimeClassName }}
      runtimeClassName: {{ quote . }}
      {{- end }}
      securityContext:
        {{- include "holdfast.replicaSecurity" . | nindent 8 }}
      {{- include "holdfast.placement" $parts | nindent 6 }}
      containers:
        - name: holdfast
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [{{ ternary "server" "replica" $servers }}]
          {{- if .Values.resolved.zones }}
          workingDir: /etc/holdfast/zone
          {{- end }}
          envFrom:
            - configMapRef: {name: {{ .Release.Name }}-started, optional: true}
            - configMapRef: {name: {{ .Release.Name }}-bootstrap}
            {{- with .Values.extraEnvFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            {{- include "holdfast.environment" (set (omit $parts "own") "own" (include "holdfast.replicaEnv" .)) | nindent 12 }}
          ports:
            - {name: peers, containerPort: 9003, protocol: TCP}
            - {name: ops, containerPort: 9002, protocol: TCP}
            {{- if $servers }}
            - {name: s3, containerPort: 9000, protocol: TCP}
            - {name: console, containerPort: 9004, protocol: TCP}
            {{- if (.Values.website).enabled }}
            - {name: website, containerPort: 9005, protocol: TCP}
            {{- end }}
            {{- end }}
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          {{- include "holdfast.probes" . | nindent 10 }}
          lifecycle:
            preStop:
              exec: {command: [/usr/bin/holdfast, cluster, drained, --wait]}
          resources:
            {{- toYaml .Values.replicas.resources | nindent 12 }}
          volumeMounts:
            {{- range $claims }}
            - {name: {{ .name }}, mountPath: {{ .path }}}
            {{- end }}
            {{- if .Values.resolved.zones }}
            - {name: zones, mountPath: /etc/holdfast/zone, subPathExpr: $(NODE_NAME), readOnly: true}
            {{- end }}
            {{- if include "holdfast.restoreCa" . }}
            - {name: backup-ca, mountPath: /etc/holdfast/backup-ca, readOnly: true}
            {{- end }}
            {{- include "holdfast.mounts" $parts | nindent 12 }}
      volumes:
        {{- with .Values.resolved.zones }}
        - name: zones
          configMap:
            name: {{ $.Release.Name }}-zones
            items:
              {{- range $node, $zone := . }}
              - {key: {{ quote $zone }}, path: "{{ $node }}/holdfast.toml"}
              {{- end }}
        {{- end }}
        {{- with include "holdfast.restoreCa" . }}
        - name: backup-ca
          projected:
            sources:
              {{- . | nindent 14 }}
        {{- end }}
        {{- include "holdfast.volumes" $parts | nindent 8 }}
  volumeClaimTemplates:
    {{- range $claims }}
    - metadata:
        name: {{ .name }}
        labels:
          {{- include "holdfast.selector" $ | nindent 10 }}
          app.kubernetes.io/component: replica
      spec:
        accessModes: [{{ $.Values.resolved.accessMode }}]
        {{- with .storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .storage }}}}
    {{- end }}
