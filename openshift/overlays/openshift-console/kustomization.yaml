# As `three-pods`, with the web console under a host of its own. The host is an example: say your own.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../three-pods
  - route.yaml
components:
  - ../../components/console
