# Buckets, users and policies as values.
provision:
  policies:
    - name: read-reports
      document:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Action: ["s3:GetObject", "s3:ListBucket"], Resource: ["arn:aws:s3:::reports", "arn:aws:s3:::reports/*"]}
  users:
    - name: app
    - {name: auditor, policies: [read-reports]}
  buckets:
    - name: reports
      owner: app
      versioning: true
      quota: {bytes: 100GiB, objects: 1000000}
      lifecycle: [{id: old-versions, noncurrent_days: 30}]
