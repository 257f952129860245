# What every process of the cluster is told alike. Secrets are in the Secret `holdfast`, which you make
# (docs/install-openshift.md): cluster-secret, root-access-key, root-secret-key. No admin token: the admin API is on loopback.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/part-of: holdfast}
data:
  HOLDFAST_SHARDS: "4"
  HOLDFAST_REPLICAS: "3"
  # Once the cluster runs, add this in your overlay, so that pods with empty volumes never create a second cluster:
  # HOLDFAST_BOOTSTRAP: never
  HOLDFAST_LOG: info
  HOLDFAST_LOG_FORMAT: json
