{{/* A value as inline TOML. JSON's strings, numbers and booleans are valid TOML, except for a raw DEL character. */}}
{{- define "holdfast.toml" -}}
{{- $parts := list }}
{{- if kindIs "map" . }}
{{- range $key, $value := . }}
{{- $parts = append $parts (printf "%s = %s" (include "holdfast.toml" $key) (include "holdfast.toml" $value)) }}
{{- end }}
{{- printf "{%s}" (join ", " $parts) }}
{{- else if kindIs "slice" . }}
{{- range . }}{{ $parts = append $parts (include "holdfast.toml" .) }}{{ end }}
{{- printf "[%s]" (join ", " $parts) }}
{{- else }}
{{- toJson . | replace "\x7f" "\\u007f" }}
{{- end }}
{{- end }}

{{/* Lists each user's access key in `.Values.resolved.keys`: `user`, `accessKey`, `secretName` and whether that is `named`. */}}
{{- define "holdfast.resolveKeys" -}}
{{- $keys := list }}
{{- $seen := dict }}
{{- range (.Values.provision).users }}
{{- if not (or .secretName (regexMatch "^[a-z0-9]+([.-][a-z0-9]+)*$" .name)) }}
{{- fail (printf "provision.users: %q cannot be part of a Secret's name. Use lower-case letters, digits and hyphens, or set secretName." .name) }}
{{- end }}
{{- $key := dict "user" .name "accessKey" (.accessKey | default .name) "secretName" (.secretName | default (printf "%s-user-%s" $.Release.Name .name)) }}
{{- if not (regexMatch "^[^[:space:],=/;]{3,128}$" $key.accessKey) }}
{{- fail (printf "provision.users: %q is not a valid access key ID. Set accessKey to 3 to 128 characters without spaces or any of ,=/;" $key.accessKey) }}
{{- end }}
{{- range $field, $value := $key }}
{{- $entry := printf "%s %q" $field $value }}
{{- if hasKey $seen $entry }}{{ fail (printf "provision.users: %s appears twice" $entry) }}{{ end }}
{{- $_ := set $seen $entry true }}
{{- end }}
{{- $keys = append $keys (set $key "named" (not (empty .secretName))) }}
{{- end }}
{{- $_ := set .Values.resolved "keys" $keys }}
{{- end }}

{{/* The file for `holdfast provision`. Secrets are files beside it: keys/SECRET, targets/TARGET/KEY, remotes/REMOTE and site. */}}
{{- define "holdfast.provisionFile" -}}
{{- $provision := .Values.provision | default dict }}
{{- if .Values.cluster.erasureCoding }}
{{- if lt (int .Values.replicas.count) 3 }}
{{- fail "cluster.erasureCoding needs at least three replicas." }}
{{- end }}
erasure = true
{{- if .Values.cluster.allowSharedZones }}
allow_shared_zones = true
{{- end }}
{{ end }}
{{- $tables := pick $provision "policies" "buckets" "tenants" }}
{{- /* Without a list, `provision` would keep the policies and members that were removed from the values. */}}
{{- $groups := list }}
{{- range $provision.groups }}
{{- $groups = append $groups (dict "name" .name "members" (.members | default list) "policies" (.policies | default list)) }}
{{- end }}
{{- $_ := set $tables "groups" $groups }}
{{- $remotes := list }}
{{- range $target := $provision.targets }}
{{- /* `provision` would generate a secret and print it into the Job's log. */}}
{{- if and $target.webhook (not (has "signing-secret" ($target.secretKeys | default list))) }}
{{- fail (printf "provision.targets: the webhook %q needs secretName, and signing-secret in secretKeys. Create it with: kubectl create secret generic NAME --from-literal=signing-secret=whsec_$(openssl rand -base64 32)" $target.name) }}
{{- end }}
{{- $remote := omit $target "secretName" "secretKeys" }}
{{- range $key := $target.secretKeys }}
{{- $file := printf "targets/%s/%s" $target.name $key }}
{{- if hasSuffix "signing-secret" $key }}
{{- $_ := set $remote "signing_secret_files" (append ($remote.signing_secret_files | default list) $file) }}
{{- else }}
{{- $_ := set $remote (printf "%s_file" (trimSuffix ".crt" $key)) $file }}
{{- end }}
{{- end }}
{{- $remotes = append $remotes $remote }}
{{- end }}
{{- range .Values.resolved.partners }}
{{- $entry := include "holdfast.partnerEntry" . | fromJson }}
{{- if eq .dir "site" }}
[site]
{{- range $field, $value := $entry }}
{{ $field }} = {{ include "holdfast.toml" $value }}
{{- end }}
{{ else }}
{{- $remotes = append $remotes $entry }}
{{- end }}
{{- end }}
{{- $_ = set $tables "remotes" $remotes }}
{{- $users := list }}
{{- range $provision.users }}
{{- $users = append $users (set (pick . "name" "enabled" "tenant") "policies" (.policies | default list)) }}
{{- end }}
{{- $keys := list }}
{{- range .Values.resolved.keys }}
{{- $keys = append $keys (dict "user" .user "access_key" .accessKey "secret_key_file" (printf "keys/%s" .secretName)) }}
{{- end }}
{{- range $table, $entries := set (set $tables "users" $users) "keys" $keys }}
{{- range $entries }}
[[{{ $table }}]]
{{- range $field, $value := . }}
{{ $field }} = {{ include "holdfast.toml" $value }}
{{- end }}
{{ end }}
{{- end }}
{{- end }}

{{/* The template of a pod that applies the provision file, with `flag` as a further argument. */}}
{{- define "holdfast.provisionPod" -}}
{{- $values := .root.Values -}}
metadata:
  {{- include "holdfast.podMetadata" . | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "holdfast.jobPod" .root | nindent 2 }}
  securityContext:
    {{- include "holdfast.podSecurity" .root | nindent 4 }}
  initContainers:
    {{- include "holdfast.sidecar" . | nindent 4 }}
  containers:
    - name: provision
      image: "{{ $values.image.repository }}:{{ $values.image.tag }}"
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [provision, /etc/holdfast/provision/provision.toml{{ with .flag }}, {{ . }}{{ end }}]
      ports: []
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        {{- include "holdfast.containerSecurity" .root | nindent 8 }}
      resources:
        {{- include "holdfast.jobResources" .root | nindent 8 }}
      volumeMounts:
        - {name: provision, mountPath: /etc/holdfast/provision, readOnly: true}
  volumes:
    - name: provision
      projected:
        sources:
          - configMap: {name: {{ .root.Release.Name }}-provision}
          {{- range $values.resolved.keys }}
          - secret:
              name: {{ quote .secretName }}
              items: [{key: AWS_SECRET_ACCESS_KEY, path: "keys/{{ .secretName }}"}]
          {{- end }}
          {{- range $target := ($values.provision).targets }}
          {{- with $target.secretKeys }}
          - secret:
              name: {{ quote $target.secretName }}
              items:
                {{- range . }}
                - {key: {{ . }}, path: "targets/{{ $target.name }}/{{ . }}"}
                {{- end }}
          {{- end }}
          {{- end }}
          {{- range $values.resolved.partners }}
          {{- include "holdfast.partnerSources" . | nindent 10 }}
          {{- end }}
    {{- include "holdfast.volumes" . | nindent 4 }}
{{- end }}
