{{/* The `peer-tls` setting in a pod's spec: `off` if it is unset. A Job's gateway is its first init container. */}}
{{- define "holdfast.peerTlsOf" -}}
{{- $mode := "off" }}
{{- range concat (.initContainers | default list) (.containers | default list) }}
{{- range .env }}{{ if and (eq .name "HOLDFAST_PEER_TLS") .value }}{{ $mode = .value }}{{ end }}{{ end }}
{{- end }}
{{- $mode }}
{{- end }}

{{/*
Decides where the peers' certificates come from (`peerFiles`) and the `peer-tls` setting (`peerTls`, empty to leave it
unset). `off` and `require` cannot communicate, and `prefer` can with both. So an upgrade takes one step at a time, and
`prefer` is the answer whenever the running pods are unknown or disagree.
*/}}
{{- define "holdfast.resolvePeers" -}}
{{- $tls := .Values.tls }}
{{- $resolved := .Values.resolved }}
{{- $installed := $resolved.installed }}
{{- $source := $tls.peerCertificates | default "auto" }}
{{- if and (eq $source "files") (eq $tls.mode "none") }}
{{- fail "tls.peerCertificates=files needs tls.mode=secrets or service-ca" }}
{{- end }}
{{- $files := and (ne $tls.mode "none") (ne $source "derived") }}
{{- if and $installed.spec (eq $source "auto") }}
{{- $files = and $files (hasKey $installed.volumes "peer-tls") }}
{{- end }}

{{- $running := list }}
{{- $ready := 0 }}
{{- $allReady := true }}
{{- range $installed.pods }}
{{- $running = append $running (include "holdfast.peerTlsOf" .spec) }}
{{- $component := get .metadata.labels "app.kubernetes.io/component" }}
{{- $isReady := false }}
{{- range .status.conditions }}{{ if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}{{ end }}
{{- if and $isReady (eq $component "replica") }}{{ $ready = add1 $ready }}{{ end }}
{{- if and (not $isReady) (eq $component "gateway") }}{{ $allReady = false }}{{ end }}
{{- end }}
{{- $settled := and $allReady (ge (int $ready) (int $installed.replicas)) }}

{{- /* YAML reads an unquoted `off` as false. */}}
{{- $mode := get $resolved.env "HOLDFAST_PEER_TLS" | default (toString $tls.peers | replace "false" "off" | replace "<nil>" "auto") }}
{{- $ownCertificates := or $files (hasKey $resolved.env "HOLDFAST_PEER_CERT") }}
{{- if eq $mode "auto" }}
{{- $before := include "holdfast.peerTlsOf" $installed.spec }}
{{- if $ownCertificates }}{{ $mode = "" }}
{{- else if not $resolved.connected }}{{ $mode = "prefer" }}
{{- else if not (or $installed.spec .Release.IsUpgrade) }}{{ $mode = "require" }}
{{- else if or (eq $before "off") (has "off" $running) }}{{ $mode = "prefer" }}
{{- else }}{{ $mode = ternary "require" "prefer" (or (eq $before "require") $settled) }}
{{- end }}
{{- end }}
{{- if and (eq $mode "off") $files }}
{{- fail "tls.peers=off conflicts with the peers' certificate files: also set tls.peerCertificates=derived" }}
{{- end }}
{{- $hadFiles := hasKey $installed.volumes "peer-tls" }}
{{- $fromPlaintext := and (not $hadFiles) (eq $mode "prefer") (eq (uniq $running | join "") "off") }}
{{- $skips := and (not $hadFiles) (or (and (eq $mode "require") (has "off" $running)) (and (eq $mode "off") (has "require" $running))) }}
{{- $_ := set $resolved "peerFiles" $files }}
{{- $_ := set $resolved "peerTls" $mode }}
{{- $_ := set $resolved "peerTlsSkipsPrefer" (and $skips (not $ownCertificates)) }}
{{- $_ := set $resolved "peerCertificatesChange" (and (not (empty $running)) (ne $files $hadFiles) (not $fromPlaintext)) }}
{{- end }}
