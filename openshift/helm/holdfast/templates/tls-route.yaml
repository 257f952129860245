{{- include "holdfast.resolve" . }}
{{- with .Values.tlsRoute }}
{{- if .enabled }}
{{- if eq (include "holdfast.plain" $) "true" }}
{{- fail "tlsRoute passes TLS through to the gateways, so it cannot be used with tls.mode=none or route.termination=edge" }}
{{- end }}
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata:
  name: {{ $.Release.Name }}
  labels:
    {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  parentRefs:
    - name: {{ required "tlsRoute.gateway.name is required: the Gateway that clients connect to" .gateway.name }}
      {{- with .gateway.namespace }}
      namespace: {{ . }}
      {{- end }}
      {{- with .gateway.sectionName }}
      sectionName: {{ . }}
      {{- end }}
  hostnames: [{{ required "tlsRoute.host is required: the host name that clients use" .host | quote }}]
  rules:
    - backendRefs:
        - {name: {{ $.Release.Name }}, port: 9000}
{{- end }}
{{- end }}
