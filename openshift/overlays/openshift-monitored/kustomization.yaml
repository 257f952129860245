# As `three-pods`, with user workload monitoring.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../three-pods
components:
  - ../../components/monitoring
