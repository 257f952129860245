# Restores a backup into the first volume of a new cluster (docs/disaster-recovery.md, "Restore on OpenShift and
# Kubernetes"). Apply it where no cluster exists, wait for the Job, delete the Job, then apply the cluster's overlay.
# Its first replica reuses the restored PVC. The location and credentials are the same as for backups.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - claim.yaml
  - job.yaml
components:
  - ../../components/backup-place
