# As `kubernetes`, with the web console on a dedicated host. Replace the example host.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
  - ingress.yaml
components:
  - ../../components/console
