# The backup location, shared by the backup and restore jobs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - place.yaml
