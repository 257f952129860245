# Three pods on plain Kubernetes behind a Gateway, with certificates from Secrets. Replace the example host and Gateway.
tls: {mode: secrets}
route: {enabled: false}
tlsRoute: {enabled: true, host: s3.example.com, gateway: {name: shared}}
fsGroup: 1001
