# The two kinds of objectbucket.io/v1alpha1. Unknown fields are kept, so that manifests for other provisioners apply.
- metadata: {name: objectbucketclaims.objectbucket.io}
  spec:
    group: objectbucket.io
    scope: Namespaced
    names: {kind: ObjectBucketClaim, listKind: ObjectBucketClaimList, plural: objectbucketclaims, singular: objectbucketclaim, shortNames: [obc, obcs]}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Storage-Class, type: string, jsonPath: .spec.storageClassName}
          - {name: Phase, type: string, jsonPath: .status.phase}
          - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema:
          openAPIV3Schema:
            description: A request for a bucket, and for a Secret and a ConfigMap of the same name with which to use it.
            type: object
            properties:
              spec:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                required: [storageClassName]
                properties:
                  storageClassName: {type: string, description: The StorageClass that selects the provisioner.}
                  generateBucketName: {type: string, description: The prefix of a unique bucket name.}
                  bucketName: {type: string, description: The exact name of a new bucket. It overrides generateBucketName.}
                  objectBucketName: {type: string, description: "The ObjectBucket of this claim, which the provisioner sets."}
                  additionalConfig:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    description: Settings of the provisioner, such as maxSize and maxObjects.
              status:
                type: object
                x-kubernetes-preserve-unknown-fields: true
- metadata: {name: objectbuckets.objectbucket.io}
  spec:
    group: objectbucket.io
    scope: Cluster
    names: {kind: ObjectBucket, listKind: ObjectBucketList, plural: objectbuckets, singular: objectbucket, shortNames: [ob, obs]}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Bucket, type: string, jsonPath: .spec.endpoint.bucketName}
          - {name: Storage-Class, type: string, jsonPath: .spec.storageClassName}
          - {name: Reclaim-Policy, type: string, jsonPath: .spec.reclaimPolicy}
          - {name: Phase, type: string, jsonPath: .status.phase}
          - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema:
          openAPIV3Schema:
            description: A provisioner's record of the bucket of one ObjectBucketClaim.
            type: object
            properties:
              spec:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                properties:
                  reclaimPolicy:
                    type: string
                    enum: [Delete, Retain, Recycle]
                    description: Whether the bucket is deleted with its claim.
              status:
                type: object
                x-kubernetes-preserve-unknown-fields: true
