# The primary of a site pair. The other release has `begins_as: standby`, and this site as its partner. Both have the
# Secret `site`, with the same `site-secret`.
provision:
  site:
    begins_as: primary
    partner: west
    endpoint: https://west.example
    secretName: site
    exclude: ["scratch-*"]
