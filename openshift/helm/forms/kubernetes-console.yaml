# The web console on plain Kubernetes, through an Ingress and a Gateway. Replace the example hosts, class and Gateway.
form: apart
tls: {mode: secrets}
route: {enabled: false}
ingress: {enabled: true, className: nginx, host: s3.example.com}
tlsRoute: {enabled: true, host: s3.example.com, gateway: {name: shared}}
console: {host: console.example.com, s3Url: "https://s3.example.com"}
fsGroup: 1001
