# Passes TLS through to the gateways, routed by server name (SNI).
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway, app.kubernetes.io/part-of: holdfast}
spec:
  parentRefs:
    - {name: shared, sectionName: tls}
  hostnames: [s3.example.com]
  rules:
    - backendRefs:
        - {name: holdfast, port: 9000}
