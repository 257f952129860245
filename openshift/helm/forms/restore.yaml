# Six pods on OpenShift that restore a backup together, with erasure coding 4+2.
replicas:
  count: 6
cluster:
  copies: 6
restore:
  from: s3://holdfast-backups/objects
  endpoint: https://s3.elsewhere.example
  erasureCoding: true
