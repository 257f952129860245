# OpenShift 4.17 and newer, in any project, under restricted-v2 and without cluster-admin. The service CA provides TLS
# everywhere, and a re-encrypt Route exposes the gateways.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - route.yaml
components:
  - ../../components/service-ca
