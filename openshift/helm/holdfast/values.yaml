# Every value, with what it is when you say nothing. `values.schema.json` refuses what is not here.

image:
  repository: ghcr.io/holdfast-s3/holdfast
  tag: 0.1.0
  pullPolicy: IfNotPresent

# `servers`: gateway and replica in one pod (three pods are a whole cluster). `apart`: replicas, and gateways that scale.
form: servers

# The Secret that you make: cluster-secret, root-access-key, root-secret-key.
secretName: holdfast

replicas:
  # Nodes. Growing joins them; `helm upgrade --timeout 1h` with fewer drains those that go first (`fit`).
  count: 3
  # When Jobs drain and remove nodes around an upgrade: `auto` (the StatefulSet that is there is larger), `always`, `never`.
  fit: auto
  storage: 100Gi
  storageClass: ""
  # Never two on one machine. `false` only where there are fewer machines than nodes: to try, not to keep.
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
  # Fixed when the cluster is founded.
  shards: 4
  copies: 3
  # Whether pods with empty volumes may create a new cluster. Empty: `auto` on install, `never` on every upgrade. Set `never` once
  # the cluster runs if you deploy with `helm template` or Argo CD. Set `auto` to upgrade a release that has never been ready, or
  # one whose image does not know the setting.
  bootstrap: ""

log:
  level: info

defaultBuckets: []

tls:
  # `service-ca`: OpenShift makes the certificates. `secrets`: they are in the Secrets named below (tls.crt, tls.key, and
  # ca.crt for peers), by cert-manager or `holdfast certs`. `none`: nothing is encrypted.
  mode: service-ca
  s3SecretName: holdfast-s3-tls
  peersSecretName: holdfast-peers-tls

route:
  enabled: true
  host: ""
  termination: reencrypt
  timeout: 10m

# A way in by the Gateway API (1.5 or newer): TLS passes through a Gateway's listener of `mode: Passthrough`.
tlsRoute:
  enabled: false
  # Needed where it is enabled, as is the Gateway's name.
  host: ""
  gateway:
    name: ""
    # Empty: the release's own.
    namespace: ""
    # One listener. Empty: each that fits.
    sectionName: ""

# For clusters with an Ingress controller.
ingress:
  enabled: false
  # Empty: whichever class is the cluster's default.
  className: ""
  # Needed where it is enabled.
  host: ""
  tlsSecretName: holdfast-ingress-tls
  # For ingress-nginx: no limit on bodies, no buffering, ten minutes for an answer. Which protocol the gateways speak
  # (`backend-protocol`) is said by itself. Null takes one out.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
    nginx.ingress.kubernetes.io/load-balance: ewma

# The web console (docs/console.md), by the same kind of way in as S3.
console:
  # A host of its own. Empty: only `port-forward` reaches it.
  host: ""
  # Where shared links lead. Empty: https and the host of `route`, `tlsRoute` or `ingress`.
  s3Url: ""
  # The certificate of its Ingress.
  tlsSecretName: holdfast-console-tls
  # Sign-in at an identity provider.
  oidc:
    issuer: ""
    client: ""
    # `false`: the client's secret is `oidc-client-secret` in the Secret that you make.
    public: false
    # Pods are let out to this port.
    port: 443

# Where there is the Prometheus operator (on OpenShift: user workload monitoring): what to scrape, alerts, a dashboard for
# Grafana's sidecar.
monitoring:
  enabled: false
  interval: 30s
  # Of ServiceMonitor and PrometheusRule, where the operator chooses by labels.
  labels: {}
  dashboardLabels: {grafana_dashboard: "1"}

# A backup every night into another S3 (docs/backup.md), by keys in a Secret that you make: access-key, secret-key.
backup:
  enabled: false
  schedule: 17 1 * * *
  # s3://BUCKET/PREFIX; needed where it is enabled.
  place: ""
  # Elsewhere than at AWS, and the port that it has.
  endpoint: ""
  port: 443
  region: us-east-1
  # How many stay.
  keep: 14
  secretName: holdfast-backup

# Group of the volume: leave it to OpenShift (null); on plain Kubernetes 1001.
fsGroup: null
