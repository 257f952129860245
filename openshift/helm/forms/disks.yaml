# Four machines with four disks each, and an SSD for the logs and indexes. Replace the example classes.
replicas:
  count: 4
  disks: 4
  storage: 14Ti
  storageClass: local-hdd
  metadata: {storage: 800Gi, storageClass: local-ssd}
  resources:
    requests: {cpu: 2, memory: 8Gi}
    limits: {memory: 8Gi}
cluster: {copies: 6}
