# Three pods on plain Kubernetes, with certificates from Secrets. Replace the example host and class.
form: servers
tls: {mode: secrets}
route: {enabled: false}
ingress: {enabled: true, className: nginx, host: s3.example.com}
fsGroup: 1001
