# Exposes the web console through the Service `holdfast`. Replace both example hosts (docs/console.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: holdfast}
      data:
        HOLDFAST_CONSOLE_LISTEN: "[::]:9004"
        HOLDFAST_CONSOLE_URL: https://console.example.com
        HOLDFAST_S3_URL: https://s3.example.com
  - target: {kind: Service, name: holdfast$}
    patch: |
      - op: add
        path: /spec/ports/-
        value: {name: console, port: 9004, targetPort: console, protocol: TCP}
  # Only pods that serve S3 have a port with this name.
  - target: {kind: NetworkPolicy, name: holdfast-(replica|gateway)}
    patch: |
      - op: add
        path: /spec/ingress/-
        value: {ports: [{port: console, protocol: TCP}]}
