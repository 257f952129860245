{{- include "holdfast.resolve" . }}
{{- if eq .Values.form "apart" }}
{{- $parts := dict "root" . "s3" true "component" "gateway" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-gateway
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  revisionHistoryLimit: 5
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: gateway
  template:
    metadata:
      {{- include "holdfast.podMetadata" $parts | nindent 6 }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
      {{- include "holdfast.placement" $parts | nindent 6 }}
      containers:
        - name: holdfast
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [gateway]
          {{- include "holdfast.gatewayEnv" $parts | nindent 10 }}
          ports:
            - {name: s3, containerPort: 9000, protocol: TCP}
            - {name: console, containerPort: 9004, protocol: TCP}
            {{- if (.Values.website).enabled }}
            - {name: website, containerPort: 9005, protocol: TCP}
            {{- end }}
            - {name: ops, containerPort: 9002, protocol: TCP}
          securityContext:
            {{- include "holdfast.containerSecurity" . | nindent 12 }}
          {{- include "holdfast.probes" . | nindent 10 }}
          resources:
            {{- toYaml .Values.gateways.resources | nindent 12 }}
          volumeMounts:
            {{- include "holdfast.mounts" $parts | nindent 12 }}
      volumes:
        {{- include "holdfast.volumes" $parts | nindent 8 }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ .Release.Name }}-gateway
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ .Release.Name }}-gateway}
  minReplicas: {{ .Values.gateways.min }}
  maxReplicas: {{ .Values.gateways.max }}
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: {{ .Values.gateways.targetCpuPercent }}}}
  behavior:
    scaleDown: {stabilizationWindowSeconds: 300}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-gateway
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: gateway
{{- end }}
