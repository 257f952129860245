# A dedicated service account, without a token or permissions.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/part-of: holdfast}
automountServiceAccountToken: false
