# Use the same size and storage class as the StatefulSet's PVCs.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-holdfast-0
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: replica}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 100Gi}}
