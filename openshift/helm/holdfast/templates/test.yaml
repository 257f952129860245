{{- include "holdfast.resolve" . }}
{{- /*
`helm test`. The image has no S3 client, but the backup commands write and read objects. So this pod backs up an empty
scratch cluster into the release, through its own gateway, and restores it with verification. Each run leaves a few
small objects in the bucket `helm-test`. It is a Pod that stays until the next run, because `helm test --logs` reads
the log of a pod with the hook's name after the hook has ended.
*/}}
{{- $parts := dict "root" . "s3" true "component" "test" }}
{{- $image := printf "%s:%s" .Values.image.repository .Values.image.tag }}
{{- $metadata := include "holdfast.podMetadata" $parts | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  {{- toYaml (set $metadata "annotations" (merge $hook ($metadata.annotations | default dict))) | nindent 2 }}
spec:
  activeDeadlineSeconds: 240
  restartPolicy: Never
  {{- include "holdfast.jobPod" . | nindent 2 }}
  securityContext:
    {{- include "holdfast.podSecurity" . | nindent 4 }}
  initContainers:
    - name: gateway
      image: {{ $image | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      restartPolicy: Always
      args: [gateway, --background=false, --s3-listen, "127.0.0.1:9000", --default-buckets, helm-test, --linger-seconds, "0"
        {{- if ne .Values.tls.mode "none" }}, --tls-plain, "s3,admin,ops"{{ end }}]
      {{- include "holdfast.gatewayEnv" $parts | nindent 6 }}
      ports:
        - {name: ops, containerPort: 9002, protocol: TCP}
      securityContext: &security
        {{- include "holdfast.containerSecurity" . | nindent 8 }}
      startupProbe:
        httpGet: {path: /health/ready, port: ops}
        periodSeconds: 1
        failureThreshold: 120
      resources: &resources
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 512Mi}
      volumeMounts:
        {{- include "holdfast.mounts" $parts | nindent 8 }}
    - name: scratch
      image: {{ $image | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      restartPolicy: Always
      args: [dev, --nodes, "1", --shards, "1", --data, /data/scratch, --listen, "127.0.0.1:9100", --console-listen, "127.0.0.1:9104"]
      securityContext: *security
      startupProbe:
        exec: {command: [/usr/bin/holdfast, bucket, list, --admin, "http://127.0.0.1:9101"]}
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 60
      resources: *resources
      volumeMounts: &data
        - {name: data, mountPath: /data}
    - name: write
      image: {{ $image | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [backup, create, s3://helm-test/$(POD_UID), --admin, "http://127.0.0.1:9101"]
      env: &client
        - name: POD_UID
          valueFrom: {fieldRef: {fieldPath: metadata.uid}}
        - {name: AWS_ENDPOINT_URL, value: "http://127.0.0.1:9000"}
        - {name: AWS_REGION, value: {{ include "holdfast.region" . | quote }}}
        - name: AWS_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: {{ .Values.secretName }}, key: root-access-key}}
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: {{ .Values.secretName }}, key: root-secret-key}}
      securityContext: *security
      resources: *resources
  containers:
    - name: read
      image: {{ $image | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [backup, restore, s3://helm-test/$(POD_UID), --data, /data/restored]
      env: *client
      ports: []
      securityContext: *security
      resources: *resources
      volumeMounts: *data
  volumes:
    - {name: data, emptyDir: {}}
    {{- include "holdfast.volumes" $parts | nindent 4 }}
