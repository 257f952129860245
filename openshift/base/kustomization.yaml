# Separate replicas and gateways. You add the secrets; the overlays add certificates and external access. Nothing here
# is cluster-scoped or tied to a namespace or user ID.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - config.yaml
  - service-account.yaml
  - peers-service.yaml
  - s3-service.yaml
  - replica.yaml
  - bootstrap.yaml
  - gateway.yaml
  - disruption.yaml
  - autoscaler.yaml
  - network-policies.yaml
