# A nightly backup of the whole cluster to another S3 store (docs/backup.md). Peers are verified with OpenShift's
# service CA; for plain Kubernetes see overlays/kubernetes-backup. The location and credentials are in ../backup-place.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../backup-place
resources:
  - cron-job.yaml
  - network-policy.yaml
