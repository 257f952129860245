# As `three-pods`, with the web console on a dedicated host. Replace the example host.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../three-pods
  - route.yaml
components:
  - ../../components/console
