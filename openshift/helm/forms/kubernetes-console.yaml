# The web console on plain Kubernetes, by an Ingress and by a Gateway. Hosts, class and Gateway are examples: say your own.
form: apart
tls: {mode: secrets}
route: {enabled: false}
ingress: {enabled: true, className: nginx, host: s3.example.com}
tlsRoute: {enabled: true, host: s3.example.com, gateway: {name: shared}}
console: {host: console.example.com, s3Url: "https://s3.example.com"}
fsGroup: 1001
