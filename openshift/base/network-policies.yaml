# Ingress: S3 from anywhere, the peer port from Holdfast pods, and the ops port (metrics and health) from any namespace.
# Everything else is denied. The admin API listens on loopback.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-replica
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica, app.kubernetes.io/part-of: holdfast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: holdfast}
      ports: [{port: peers, protocol: TCP}]
    - from:
        - namespaceSelector: {}
      ports: [{port: ops, protocol: TCP}]
  egress:
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
      ports: [{port: 9003, protocol: TCP}]
    # DNS. There is no `to`, because no selector matches a node-local resolver (NodeLocal DNSCache). OpenShift's
    # resolver is a pod that listens on 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
        - namespaceSelector: {}
      ports:
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast-gateway
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway, app.kubernetes.io/part-of: holdfast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: s3, protocol: TCP}]
    - from:
        - namespaceSelector: {}
      ports: [{port: ops, protocol: TCP}]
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
