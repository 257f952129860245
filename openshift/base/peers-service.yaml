# DNS names for the replicas. Unready replicas are published too, because they need their peers to become ready.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica, app.kubernetes.io/part-of: holdfast}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
  ports:
    - {name: peers, port: 9003, targetPort: peers, protocol: TCP}
    - {name: ops, port: 9002, targetPort: ops, protocol: TCP}
