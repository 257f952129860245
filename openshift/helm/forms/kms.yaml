# Three pods on OpenShift whose master keys are in Vault. They sign in with their service account.
kms:
  url: https://vault.vault.svc:8200
  ca: {secretName: vault-ca}
  auth: {method: kubernetes, role: holdfast}
  defaultKey: holdfast
  sseS3Key: holdfast
  egress:
    to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: vault}}}]
