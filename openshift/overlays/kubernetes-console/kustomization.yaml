# As `kubernetes`, with the web console under a host of its own. The host is an example: say your own.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
  - ingress.yaml
components:
  - ../../components/console
