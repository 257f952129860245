# Storage for Quay, which presigns its download links with Signature Version 2 and keeps all layers under one directory.
# If the Quay operator claims the bucket, replace `provision` with:
#   claims:
#     enabled: true
#     storageClasses: [{name: openshift-storage.noobaa.io, placement: key}]
signatureV2: true
provision:
  users:
    - name: quay
  buckets:
    - {name: quay, owner: quay, placement: key}
