# No ingress. Egress to the replicas, DNS, and an S3 endpoint on port 443. Add a `to` if you know the endpoint's
# addresses, and change the port if it differs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-backup
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: backup, app.kubernetes.io/part-of: holdfast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: backup}
  policyTypes: [Ingress, Egress]
  ingress: []
  egress:
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
      ports: [{port: 9003, protocol: TCP}]
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
        - namespaceSelector: {}
      ports:
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports: [{port: 443, protocol: TCP}]
