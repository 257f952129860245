# Three pods on OpenShift that serve static websites: every bucket at BUCKET.sites.example.com, and the bucket
# www.example.org at its own name. Replace the example hosts.
website:
  enabled: true
  domains: [sites.example.com]
  hosts: [www.example.org]
