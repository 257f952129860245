{{/*
Lists the other sites in `.Values.resolved.partners`: the stores of `provision.remotes`, and `provision.site`. Each has
its values as `of`, the directory of its files beside the provision file, and the key of its secret.
*/}}
{{- define "holdfast.resolvePartners" -}}
{{- $provision := .Values.provision | default dict }}
{{- $partners := list }}
{{- $names := list }}
{{- range $provision.targets }}{{ $names = append $names .name }}{{ end }}
{{- range $provision.remotes }}
{{- $partners = append $partners (dict "of" . "name" .name "dir" (printf "remotes/%s" .name) "key" "AWS_SECRET_ACCESS_KEY") }}
{{- end }}
{{- with $provision.site }}
{{- $partners = append $partners (dict "of" . "name" .partner "dir" "site" "key" "site-secret") }}
{{- if eq .begins_as "standby" }}
{{- range $provision.users }}
{{- if not .secretName }}
{{- fail (printf "provision.users: %q needs secretName at a standby site. A generated key would differ from the primary's, and replace it after a failover. Copy the user's Secret from the primary site." .name) }}
{{- end }}
{{- end }}
{{- if $.Values.defaultBuckets }}
{{- fail "defaultBuckets must be empty at a standby site, which gets its buckets from the primary." }}
{{- end }}
{{- end }}
{{- end }}
{{- range $partners }}
{{- if has .name $names }}
{{- fail (printf "provision: the name %q appears twice in remotes, targets and site.partner" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- $ca := .of.ca | default dict }}
{{- if and $ca.secretName $ca.configMapName }}
{{- fail (printf "provision: set only one of ca.secretName and ca.configMapName for %q" .name) }}
{{- end }}
{{- $_ := set . "hasCa" (not (empty (or $ca.secretName $ca.configMapName))) }}
{{- end }}
{{- $_ := set .Values.resolved "partners" $partners }}
{{- /* Whether provisioning needs an answer of a site that may not be installed yet. */}}
{{- $waits := not (empty $provision.site) }}
{{- range $bucket := $provision.buckets }}
{{- range $provision.remotes }}
{{- if eq .name ($bucket.replicate_to | default "") }}{{ $waits = true }}{{ end }}
{{- end }}
{{- end }}
{{- $_ = set .Values.resolved "waitsForPartner" $waits }}
{{- end }}

{{/* A partner's entry of the provision file, as JSON. */}}
{{- define "holdfast.partnerEntry" -}}
{{- $entry := omit .of "secretName" "ca" "egress" }}
{{- $_ := set $entry (ternary "secret_file" "secret_key_file" (eq .dir "site")) (printf "%s/secret" .dir) }}
{{- if .hasCa }}{{ $_ = set $entry "ca_file" (printf "%s/ca.crt" .dir) }}{{ end }}
{{- /* `helm test` writes to this bucket at either site. */}}
{{- if eq .dir "site" }}{{ $_ = set $entry "exclude" (append ($entry.exclude | default list) "helm-test" | uniq) }}{{ end }}
{{- toJson $entry }}
{{- end }}

{{/* A partner's sources of the projected volume. */}}
{{- define "holdfast.partnerSources" -}}
- secret:
    name: {{ quote .of.secretName }}
    items: [{key: {{ .key }}, path: "{{ .dir }}/secret"}]
{{- if .hasCa }}
- {{ ternary "configMap" "secret" (empty .of.ca.secretName) }}:
    name: {{ or .of.ca.secretName .of.ca.configMapName | quote }}
    items: [{key: {{ .of.ca.key | default "ca.crt" | quote }}, path: "{{ .dir }}/ca.crt"}]
{{- end }}
{{- end }}

{{/* The NetworkPolicy's egress rule for a service at `url`. The values in `egress` correct its port and narrow it. */}}
{{- define "holdfast.egressTo" -}}
{{- $egress := .egress | default dict }}
{{- $port := regexFind ":[0-9]+$" (urlParse .url).host | trimPrefix ":" -}}
- ports: [{port: {{ coalesce $egress.port $port (get (dict "http" 80 "ldap" 389 "ldaps" 636) (urlParse .url).scheme) 443 }}, protocol: TCP}]
  {{- with $egress.to }}
  to:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
