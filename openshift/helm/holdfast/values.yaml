# All values, with their defaults. `values.schema.json` rejects unknown keys.

image:
  repository: ghcr.io/holdfast-s3/holdfast
  # Default: the chart's appVersion, so that a newer chart brings its image.
  tag: ""
  # `--reuse-values` passes on the default tag of chart 0.3.0, but not this key. Without it, that tag counts as unset.
  keepTag: true
  pullPolicy: IfNotPresent

# Objects are named after the release, or RELEASE-`nameOverride`, or `fullnameOverride`. The name cannot be changed later.
# A parent chart may also set `enabled`, `global.imageRegistry` and `global.imagePullSecrets` (openshift/README.md).
nameOverride: ""
fullnameOverride: ""

# Deployment mode. `servers`: each pod is both gateway and replica, so three pods are a whole cluster. `apart`: separate
# replicas and autoscaled gateways.
form: servers

# An existing Secret with the keys cluster-secret, root-access-key and root-secret-key. If empty, `helm install`
# generates one named after the release, and never changes or deletes it. `helm template` and Argo CD cannot see whether
# it exists, so they generate nothing and default to `holdfast`.
secretName: ""

replicas:
  # Number of storage nodes. New nodes join automatically. To scale down, use
  # `helm upgrade --reuse-values --timeout 1h`, which first drains the nodes to be removed (see `fit`).
  count: 3
  # When Jobs drain and decommission nodes: `auto` (when an upgrade, a rollback or a sync scales down), `always` (also in
  # every other `helm upgrade`) or `never`.
  fit: auto
  # Scale down even if one zone then holds more voters of a shard than may fail. Clusters in one zone never need it.
  allowSharedZones: false
  # To grow the volumes later, see docs/install-kubernetes.md.
  storage: 100Gi
  storageClass: ""
  # This and the next two values avoid SELinux relabeling (docs/install-openshift.md). Default: an installed release keeps
  # its mode. A new one on OpenShift gets ReadWriteOncePod if its CSI driver is known to support that, otherwise
  # ReadWriteOnce. `helm template` and Argo CD always use ReadWriteOnce.
  accessMode: ""
  # Also annotates the pods, so that CRI-O skips a volume that already has its label if the class allows that.
  runtimeClassName: ""
  # `seLinuxChangePolicy` and `seLinuxOptions`, as in a pod's security context.
  securityContext: {}
  # Several volumes of that size in each pod, with one storage node for each (docs/several-disks.md). 0 means one volume
  # and one node. It cannot be turned on or off after the installation. The memory limit must be at least 256Mi, plus
  # 128Mi for each disk.
  disks: 0
  # Accept that volumes of a pod share a file system, as those of local-path do. They then fail and fill up together.
  allowSharedFileSystem: false
  # With `disks`: one more volume, on an SSD, for the logs and indexes of all nodes of the pod. No size means none.
  metadata:
    storage: ""
    storageClass: ""
  # Require each replica to run on a different machine. Set `false` only for testing with fewer machines than replicas.
  apart: true
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 2Gi}

gateways:
  min: 2
  max: 6
  targetCpuPercent: 75
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}

cluster:
  # Initial number of shards, and the replication factor. Both apply when the cluster is bootstrapped. With
  # `replicas.disks`, the default of 4 shards means 4 for each disk of the initial pods.
  shards: 4
  copies: 3
  # `true` turns erasure coding on, in the provisioning Job. Read docs/erasure.md first. `false` leaves it as it is: only
  # `holdfast cluster erasure off` turns it off.
  erasureCoding: false
  # Whether `erasureCoding` applies even if the loss of one zone or machine would then destroy objects.
  allowSharedZones: false
  # The data format to which a Job finalizes the cluster after the rollout, such as 6 for release 0.4.0. Until you set it,
  # `helm rollback` can return to the previous release (docs/upgrade.md). A new cluster needs no value.
  format: ""
  # How long a replica may be down before its data is rebuilt on the others, such as `2h`. "0" turns that off. Default:
  # 30m.
  replaceAfter: ""
  # Whether pods with empty volumes may bootstrap a new cluster. Empty means until the release has had a cluster. `auto`
  # allows it again, as `restore.from` does, and Helm then does not wait for the cluster. `never` forbids it from the start.
  # Under Argo CD and `helm template`, the empty value adds a small Deployment with a Role.
  bootstrap: ""

log:
  level: info

defaultBuckets: []

# Policies, users, groups, tenants, targets, remotes, buckets and the site pair, with the fields of provision.toml
# (docs/access.md) except `…_file`. A Job applies them after every install, upgrade and rollback. Removing an entry
# deletes nothing. Example: ../forms/provisioned.yaml.
provision:
  policies: []
  # Each user gets one access key, whose ID is `accessKey` (default: the user's name). Helm generates the Secret
  # RELEASE-user-NAME with the AWS_* variables, unless `secretName` names yours, which needs AWS_SECRET_ACCESS_KEY.
  # `helm template` and Argo CD generate nothing.
  users: []
  groups: []
  # Limits (docs/tenants.md): name, and any of requests, bandwidth, buckets and bytes. Users join with `tenant`.
  tenants: []
  # Targets of bucket notifications (docs/events.md), which also need `extraEgress`. Their secrets come from your Secret
  # `secretName`, of which `secretKeys` lists the keys to use: token, password, credentials (a NATS credentials file),
  # signing-secret, old-signing-secret and ca.crt. A webhook must have a signing-secret. The URL is stored in a ConfigMap.
  targets: []
  # Other S3 stores, for the buckets' `replicate_to` and `standby_of`: name, endpoint, access_key, and optionally for,
  # strict, region and ops. `secretName` names your Secret with AWS_SECRET_ACCESS_KEY. `ca` and `egress` are as under
  # `kms`. Example: ../forms/replicated.yaml.
  remotes: []
  buckets: []
  # The other site of a pair that replicates all buckets and identities (docs/second-site.md): begins_as, partner,
  # endpoint, and optionally region, exclude, local and adopt. `secretName` names your Secret with `site-secret`, which is
  # the same at both sites. `ca` and `egress` are as under `kms`. Example: ../forms/site.yaml.
  site: {}
  # AWS_ENDPOINT_URL in the generated Secrets. Default: the Service.
  endpoint: ""

# Serves ObjectBucketClaims, as Rook and OpenShift Data Foundation do (docs/bucket-claims.md). Enabling it needs a cluster
# administrator, and adds port 443 (or 80, without TLS in the pods) to the Service.
claims:
  enabled: false
  # Each has a `name`, and optionally reclaimPolicy (default: Retain), maxSize, maxObjects, versioning, historyDays,
  # placement, namespaces and bucketName. Default: holdfast, rook-ceph-bucket and openshift-storage.noobaa.io, except
  # those that exist. `helm template` and Argo CD cannot see that, and create only holdfast. tenantRequests,
  # tenantBandwidth, tenantBuckets and tenantSize limit a namespace's claims together.
  storageClasses: []
  # The namespaces in which the provisioner may create Secrets. They must exist. Default: all.
  namespaces: []
  # Create the two CRDs if they are missing. They are never deleted. `helm template` cannot see whether they exist.
  installCrds: true
  # The ports of the Kubernetes API server, to which NetworkPolicies allow egress. They apply without `enabled` too, to the
  # pod that disables bootstrap under Argo CD and `helm template`.
  apiPorts: [443, 6443, 8443]

# Replicas learn their zone automatically from Kubernetes 1.35 on. These values are for older versions. A replica on an
# unlisted node counts as a zone of its own. Changing the list restarts the replicas.
zones:
  # Read the nodes' `topology.kubernetes.io/zone` labels during install and upgrade. The user who runs Helm must be
  # allowed to list nodes; the pods get no permissions.
  readNodes: false
  # Zones by node name, such as `worker-1: zone-a`. These override `readNodes`.
  nodes: {}

# Memory budget of each replica and gateway, at least 256MiB. Default: the container's memory limit (`resources`).
memory: ""

# Server-side encryption (SSE-S3, docs/encryption.md).
encryption:
  # An existing Secret with the key encryption-keys. Back it up: encrypted objects are unreadable without it.
  secretName: ""

# SSE-KMS with master keys in the transit engine of Vault or OpenBao (docs/encryption.md). Example: ../forms/kms.yaml.
kms:
  # Such as https://vault.vault.svc:8200. If empty, there is no KMS, and the names in the key ring are the key IDs.
  url: ""
  # Path of the transit engine (default: transit), and the Vault namespace.
  mount: ""
  namespace: ""
  # An existing Secret or ConfigMap with the CA bundle that verifies the KMS. Default: the image's CA certificates.
  ca:
    secretName: ""
    configMapName: ""
    key: ca.crt
  # The key for `aws:kms` requests that name none.
  defaultKey: ""
  # The master key of new SSE-S3 objects. Keep `encryption.secretName` until `holdfast encryption rewrap` has moved the
  # older ones.
  sseS3Key: ""
  # The time within which a disabled key stops reads and writes. Default: 60s.
  cacheTtl: ""
  auth:
    # `kubernetes`, `approle` or `token`.
    method: kubernetes
    # Path of the auth method. Default: its name.
    mount: ""
    # For `kubernetes`: a role bound to the service account, which is named after the release, and to this audience.
    # With an empty audience, the token is also valid for the Kubernetes API.
    role: ""
    audience: vault
    # For `approle`.
    roleId: ""
    # An existing Secret with the key `secret-id` (for `approle`) or `token`. A change needs no restart.
    secretName: ""
  # The NetworkPolicy's rule for the KMS.
  egress:
    # Peers, as in a NetworkPolicy. Default: any address.
    to: []
    # The port of the KMS's pods, if it differs from the port in `url`.
    port: null

# Sign-in with LDAP or Active Directory (docs/ldap.md). Example: ../forms/ldap.yaml. Other settings, such as
# `ldap_key_max`, belong in `settings`.
ldap:
  # Such as [ldaps://dc1.example.com], tried in order. ldap:// uses StartTLS. If empty, there is no directory.
  urls: []
  # An existing Secret or ConfigMap with the CA bundle that verifies the servers. Default: the image's CA certificates.
  ca:
    secretName: ""
    configMapName: ""
    key: ca.crt
  # The service account that searches, and an existing Secret with its password under the key `bind-password`.
  # Restart the pods after changing the password.
  bindDn: ""
  secretName: ""
  # The DNs below which users are searched, and the filter. Default: (uid=%s).
  userBases: []
  userFilter: ""
  # The same for groups. Default: (member=%d).
  groupBases: []
  groupFilter: ""
  # The NetworkPolicy's rule for the servers, as under `kms`.
  egress:
    to: []
    port: null

# CIDRs of the router, ingress controller or load balancer. Unless they are listed, policies and the audit log see the
# proxy's address, and TLS that ends at the proxy does not count for aws:SecureTransport or SSE-C. Any pod in these
# ranges can claim any client address. Never list a proxy that passes TLS through.
trustedProxies: []

# Further regions that applications may sign for, besides us-east-1 or `settings.region`. ["*"] accepts any, as MinIO does.
otherRegions: []

# Accept Signature Version 2 in presigned URLs and forms, which Quay needs. Example: ../forms/quay.yaml.
signatureV2: false

# Any key of docs/configuration.md, such as `changes_max: 20GiB`. These override the chart's own. For secrets, use
# `extraEnv` with a secretKeyRef, or the key's `_file` variant with `extraVolumes`.
settings: {}

# Added to every replica and gateway, including the Jobs' sidecars. `extraEnv` overrides `settings`.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The NetworkPolicy allows egress to peers, DNS, the KMS, the LDAP servers and the other sites in `provision`. These
# egress rules are added to it, for notification targets, other remotes, a Redis index or a trace collector. Ports are
# those of the destination pods, not of their Service. Example:
#   - to: [{podSelector: {matchLabels: {app: thumbs}}}]
#     ports: [{port: 8080, protocol: TCP}]
extraEgress: []

# For all pods, as in a pod's spec.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# A podAntiAffinity replaces the chart's, including `replicas.apart`. Jobs use only nodeAffinity.
affinity: {}
# Default: spread replicas and gateways over zones.
topologySpreadConstraints: []

# Labels for all resources except PVCs and, in addition, for pods.
commonLabels: {}
podLabels: {}
podAnnotations: {}
serviceAccount:
  annotations: {}

# The Service for S3, the console and websites.
service:
  type: ClusterIP
  annotations: {}
  # The rest applies to NodePort and LoadBalancer. `Local` preserves the client's address.
  externalTrafficPolicy: ""
  loadBalancerSourceRanges: []
  nodePort: null

tls:
  # `service-ca`: OpenShift issues the certificates. `secrets`: cert-manager or `holdfast certs` provides them in the
  # Secrets named below (tls.crt, tls.key, and ca.crt for peers). `none`: S3 without TLS. `auto`: `service-ca` on
  # OpenShift, otherwise `none`. `helm template` assumes OpenShift unless you pass `--api-versions v1/Service`.
  mode: auto
  # Default: holdfast-s3-tls and holdfast-peers-tls. With `service-ca`, `helm install` uses the release's name instead.
  s3SecretName: ""
  peersSecretName: ""
  # Certificates for mTLS between pods. `derived`: from the cluster secret, with nothing to create or renew. `files`: as
  # `mode` provides them. `auto`: an installed release keeps its source, and a new one uses `files` unless `mode` is
  # `none`. Changing the source requires restarting all pods at once.
  peerCertificates: auto
  # mTLS between pods: `require`, `prefer` (also accepts plaintext, for migration) or "off" (for images that predate this
  # setting). With derived certificates, `auto` means `require` on install. An upgrade of a plaintext release goes to
  # `prefer`, and a later one to `require` once all pods run with `prefer`. `helm template` and Argo CD cannot see the
  # pods and use `prefer`: set `require` yourself.
  peers: auto

# Created only if the cluster has OpenShift's Route API. Without TLS in the pods, the termination is always `edge`.
route:
  enabled: true
  host: ""
  termination: reencrypt
  timeout: 10m
  # For `reencrypt` with `tls.mode=secrets`: the PEM certificate of the CA that signed the pods' certificate. Default:
  # ca.crt in `tls.s3SecretName`, which `helm template` and Argo CD cannot read.
  destinationCACertificate: ""
  # A TLS Secret with the certificate that clients see, for the hosts of S3, the console and websites. It needs OpenShift
  # 4.19. Default: the router's certificate.
  certificateSecretName: ""

# External access through the Gateway API (1.5 or newer). Requires a Gateway listener with `mode: Passthrough`.
# Created only if the cluster has that API.
tlsRoute:
  enabled: false
  # Required if enabled, as is `gateway.name`.
  host: ""
  gateway:
    name: ""
    # Default: the release's namespace.
    namespace: ""
    # Name of one listener. Default: all matching listeners.
    sectionName: ""

# For clusters with an Ingress controller.
ingress:
  enabled: false
  # Default: the cluster's default IngressClass.
  className: ""
  # Required if enabled.
  host: ""
  tlsSecretName: holdfast-ingress-tls
  # For ingress-nginx: no body size limit, no buffering, and ten-minute timeouts. `backend-protocol` is set
  # automatically. Set an annotation to null to remove it.
  # The controller drops metadata with `_` or `.` in its name unless its own ConfigMap has
  # `ignore-invalid-headers: "false"`; see docs/proxies.md.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffer-size: 8k
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
    nginx.ingress.kubernetes.io/load-balance: ewma

# The web console (docs/console.md), exposed in the same way as S3: by Route, TLSRoute or Ingress.
console:
  # A dedicated host name. If empty, the console is reachable only by `port-forward`.
  host: ""
  # Public S3 URL for share links. Default: HTTPS with the host of `route`, `tlsRoute` or `ingress`.
  s3Url: ""
  # Secret with the TLS certificate of the console's Ingress.
  tlsSecretName: holdfast-console-tls
  # Single sign-on with an OpenID Connect provider.
  oidc:
    issuer: ""
    client: ""
    # If `false`, add the client secret to your Secret (`secretName`) under the key `oidc-client-secret`.
    public: false
    # The provider's port, to which the NetworkPolicy allows egress.
    port: 443

# Static websites (docs/website.md) on port 9005, exposed in the same way and with the same TLS as S3: by Route, TLSRoute
# or Ingress. Example: ../forms/website.yaml.
website:
  enabled: false
  # Buckets are served at BUCKET.DOMAIN. Use a domain that S3, the console and your other applications do not share.
  domains: []
  # Whether to route *.DOMAIN. OpenShift's router must allow wildcard Routes; otherwise set `false` and use `hosts`.
  wildcard: true
  # Single hosts to route: BUCKET.DOMAIN, or the whole name of a bucket such as www.example.org.
  hosts: []
  # Secret with the TLS certificate of the websites' Ingress. If empty, the Ingress has no TLS.
  tlsSecretName: holdfast-website-tls
  # Added to the websites' Routes and Ingress, for example for cert-manager.
  annotations: {}

# Creates a ServiceMonitor, alerting rules and a dashboard for Grafana's sidecar. Requires the Prometheus operator (on
# OpenShift: user workload monitoring).
monitoring:
  enabled: false
  interval: 30s
  # Extra labels for the ServiceMonitor and PrometheusRule, if the operator selects by label.
  labels: {}
  dashboardLabels: {grafana_dashboard: "1"}

# A nightly backup to another S3 store (docs/backup.md). You create its Secret, with the keys access-key and secret-key.
backup:
  enabled: false
  schedule: 17 1 * * *
  # Backup location, as s3://BUCKET/PREFIX. Required if enabled.
  place: ""
  # Endpoint URL of a store other than AWS, and the port to which the NetworkPolicy allows egress.
  endpoint: ""
  port: 443
  region: us-east-1
  # Number of backups to keep.
  keep: 14
  # Percentage of the data that is read back after each backup. With 0, only metadata, names and sizes are checked.
  verifyPercent: 1
  secretName: holdfast-backup
  # An existing Secret or ConfigMap with the CA bundle that verifies the store. Default: the image's CA certificates.
  ca:
    secretName: ""
    configMapName: ""
    key: ca.crt

# Restores a backup onto all replicas of a new release (docs/disaster-recovery.md). Clear `from` afterwards.
# A change during the restore takes effect only when you delete the replicas' pods.
restore:
  # s3://BUCKET/PREFIX, or a directory that `extraVolumeMounts` provides.
  from: ""
  # The backup's name. Default: the newest.
  backup: ""
  # Whether to store the objects with erasure coding. Default: as the cluster that was backed up.
  erasureCoding: null
  # Whether to use erasure coding even if the loss of one zone or machine would then destroy objects.
  allowSharedZones: false
  # Whether to finish without blobs that are damaged in the backup. Their objects are lost.
  skipDamaged: false
  # As under `backup`.
  endpoint: ""
  port: 443
  region: us-east-1
  secretName: holdfast-backup
  ca:
    secretName: ""
    configMapName: ""
    key: ca.crt

# Group that owns the data volume. Default: assigned by OpenShift, otherwise 1001.
fsGroup: null
