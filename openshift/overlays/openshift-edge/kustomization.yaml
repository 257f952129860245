# As `openshift`, but TLS terminates at the router, so S3 traffic crosses the pod network unencrypted.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../openshift
patches:
  - target: {kind: Route, name: holdfast}
    patch: |
      - op: replace
        path: /spec/tls/termination
        value: edge
  - target: {kind: Deployment, name: holdfast-gateway}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: holdfast-gateway}
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  - {name: HOLDFAST_TLS_PLAIN, value: "s3,admin,ops"}
