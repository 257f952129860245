# One bucket with a standby in another cluster. The other release has `standby_of: east/photos` and `standby_key: partner`
# instead of `replicate_to`, and the remote `east`. Both have the Secret `partner`, with AWS_SECRET_ACCESS_KEY.
provision:
  policies:
    - name: replicate
      document:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Action: "s3:ReplicateObject", Resource: "arn:aws:s3:::photos/*"}
  users:
    - {name: partner, secretName: partner, policies: [replicate]}
  remotes:
    - {name: west, endpoint: "https://west.example", access_key: partner, secretName: partner, for: photos}
  buckets:
    - {name: photos, replicate_to: west}
