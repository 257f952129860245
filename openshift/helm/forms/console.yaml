# Three pods on OpenShift, with the web console and single sign-on. Replace the example hosts.
route: {host: s3.example.com}
console:
  host: console.example.com
  oidc: {issuer: "https://id.example.com/realms/staff", client: holdfast}
