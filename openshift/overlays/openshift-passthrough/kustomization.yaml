# As `openshift`, but TLS terminates at the gateways. Put a certificate for the Route's host into the Secret
# `holdfast-s3` (tls.crt, tls.key). Rotated certificates are reloaded without a restart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../openshift
patches:
  - target: {kind: Route, name: holdfast}
    patch: |
      - op: replace
        path: /spec/tls/termination
        value: passthrough
  - target: {kind: Deployment, name: holdfast-gateway}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: holdfast-gateway}
      spec:
        template:
          spec:
            volumes:
              - {name: tls, secret: {secretName: holdfast-s3}}
