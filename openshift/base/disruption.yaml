# Allow only one replica to be disrupted at a time, to keep quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica, app.kubernetes.io/part-of: holdfast}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast-gateway
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway, app.kubernetes.io/part-of: holdfast}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway}
