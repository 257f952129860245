# Three pods on OpenShift, with the web console and sign-in at an identity provider. The hosts are examples: say your own.
route: {host: s3.example.com}
console:
  host: console.example.com
  oidc: {issuer: "https://id.example.com/realms/staff", client: holdfast}
