//! The table of all operations. The permissions follow the "Service Authorization Reference" and those that the S3 API
//! reference lists for each operation.

use super::row::{OperationGroup, OperationRow, OperationSupport};
use super::{PathKind, Requirement, RequirementCondition, RequirementTarget};

const OF_SERVICE: &[&str] = &["bucket-region", "continuation-token", "max-buckets", "prefix"];
const OF_LISTINGS: &[&str] = &[
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "id",
    "key-marker",
    "list-type",
    "marker",
    "max-keys",
    "max-uploads",
    "prefix",
    "start-after",
    "suffix",
    "upload-id-marker",
    "version-id-marker",
];
const OF_READS: &[&str] = &[
    "annotationName",
    "max-parts",
    "part-number-marker",
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];
const OF_WRITES: &[&str] = &["annotationName", "partNumber", "versionId"];
const OF_POSTS: &[&str] = &["select-type", "versionId"];
const OF_PULLS: &[&str] = &["prefix", "wait"];
const OF_DELETIONS: &[&str] = &["annotationName", "versionId"];
const ID: &[&str] = &["id"];
const NONE: &[&str] = &[];

operations! {
    "GET" Service with OF_SERVICE {
        ListBuckets { Served: ListAllMyBuckets Account }
        ListDirectoryBuckets { + "x-id" Refused }
    }

    "HEAD" Bucket with NONE {
        HeadBucket { Served: ListBucket Bucket }
    }
    "GET" Bucket with OF_LISTINGS {
        ListObjects { Served: ListBucket Bucket }
        ListObjectsV2 { + "list-type" Served: ListBucket Bucket }
        ListObjectVersions { "versions" Served: ListBucketVersions Bucket }
        ListMultipartUploads { "uploads" Served: ListBucketMultipartUploads Bucket }
        GetBucketLocation { "location" Served: GetBucketLocation Bucket }
        GetBucketTagging { "tagging" Served: GetBucketTagging Bucket }
        GetBucketVersioning { "versioning" Served: GetBucketVersioning Bucket }
        ListenBucketNotification { "events" Served: ListenBucketNotification Bucket, ListBucket Bucket }
    } as GetBucketConfiguration {
        CreateSession { "session" Refused }
        GetBucketAbac { "abac" Refused: GetBucketAbac Bucket }
        GetBucketAccelerateConfiguration { "accelerate" Stub: GetAccelerateConfiguration Bucket }
        GetBucketAcl { "acl" Served: GetBucketAcl Bucket }
        ListBucketAnalyticsConfigurations { "analytics" Stub: GetAnalyticsConfiguration Bucket }
        GetBucketAnalyticsConfiguration { "analytics" + "id" Stub: GetAnalyticsConfiguration Bucket }
        GetBucketCors { "cors" Served: GetBucketCORS Bucket }
        GetBucketEncryption { "encryption" Served: GetEncryptionConfiguration Bucket }
        ListBucketIntelligentTieringConfigurations {
            "intelligent-tiering" Stub: GetIntelligentTieringConfiguration Bucket
        }
        GetBucketIntelligentTieringConfiguration {
            "intelligent-tiering" + "id" Stub: GetIntelligentTieringConfiguration Bucket
        }
        ListBucketInventoryConfigurations { "inventory" Stub: GetInventoryConfiguration Bucket }
        GetBucketInventoryConfiguration { "inventory" + "id" Stub: GetInventoryConfiguration Bucket }
        GetBucketLifecycleConfiguration { "lifecycle" Served: GetLifecycleConfiguration Bucket }
        GetBucketLogging { "logging" Stub: GetBucketLogging Bucket }
        GetBucketMetadataConfiguration { "metadataConfiguration" Refused: GetBucketMetadataTableConfiguration Bucket }
        GetBucketMetadataTableConfiguration { "metadataTable" Refused: GetBucketMetadataTableConfiguration Bucket }
        ListBucketMetricsConfigurations { "metrics" Stub: GetMetricsConfiguration Bucket }
        GetBucketMetricsConfiguration { "metrics" + "id" Stub: GetMetricsConfiguration Bucket }
        GetBucketNotificationConfiguration { "notification" Served: GetBucketNotification Bucket }
        GetBucketOwnershipControls { "ownershipControls" Served: GetBucketOwnershipControls Bucket }
        GetBucketPolicy { "policy" Served: GetBucketPolicy Bucket }
        GetBucketPolicyStatus { "policyStatus" Served: GetBucketPolicyStatus Bucket }
        GetBucketReplication { "replication" Served: GetReplicationConfiguration Bucket }
        GetBucketReplicationMetrics { "replication-metrics" Served: GetReplicationConfiguration Bucket }
        GetBucketRequestPayment { "requestPayment" Stub: GetBucketRequestPayment Bucket }
        GetBucketWebsite { "website" Served: GetBucketWebsite Bucket }
        GetObjectLockConfiguration { "object-lock" Served: GetBucketObjectLockConfiguration Bucket }
        GetPublicAccessBlock { "publicAccessBlock" Served: GetBucketPublicAccessBlock Bucket }
    }
    "PUT" Bucket with ID {
        CreateBucket {
            Served:
            CreateBucket Bucket,
            PutBucketObjectLockConfiguration Bucket if ObjectLock,
            PutBucketVersioning Bucket if ObjectLock,
            PutBucketOwnershipControls Bucket if Ownership,
            PutBucketAcl Bucket if Shared,
            PutBucketTagging Bucket if Tags
        }
        PutBucketTagging { "tagging" Served: PutBucketTagging Bucket }
    } as PutBucketConfiguration {
        PutBucketAbac { "abac" Refused: PutBucketAbac Bucket }
        PutBucketAccelerateConfiguration { "accelerate" Stub: PutAccelerateConfiguration Bucket }
        PutBucketAcl { "acl" Served: PutBucketAcl Bucket }
        PutBucketAnalyticsConfiguration { "analytics" Refused: PutAnalyticsConfiguration Bucket }
        PutBucketCors { "cors" Served: PutBucketCORS Bucket }
        PutBucketEncryption { "encryption" Served: PutEncryptionConfiguration Bucket }
        PutBucketIntelligentTieringConfiguration {
            "intelligent-tiering" Refused: PutIntelligentTieringConfiguration Bucket
        }
        PutBucketInventoryConfiguration { "inventory" Refused: PutInventoryConfiguration Bucket }
        PutBucketLifecycleConfiguration { "lifecycle" Served: PutLifecycleConfiguration Bucket }
        PutBucketLogging { "logging" Stub: PutBucketLogging Bucket }
        PutBucketMetricsConfiguration { "metrics" Refused: PutMetricsConfiguration Bucket }
        PutBucketNotificationConfiguration { "notification" Served: PutBucketNotification Bucket }
        PutBucketOwnershipControls { "ownershipControls" Served: PutBucketOwnershipControls Bucket }
        PutBucketPolicy { "policy" Served: PutBucketPolicy Bucket }
        PutBucketReplication { "replication" Served: PutReplicationConfiguration Bucket }
        PutBucketRequestPayment { "requestPayment" Stub: PutBucketRequestPayment Bucket }
        PutBucketVersioning { "versioning" Served: PutBucketVersioning Bucket }
        PutBucketWebsite { "website" Served: PutBucketWebsite Bucket }
        PutObjectLockConfiguration { "object-lock" Served: PutBucketObjectLockConfiguration Bucket }
        PutPublicAccessBlock { "publicAccessBlock" Served: PutBucketPublicAccessBlock Bucket }
        UpdateBucketMetadataAnnotationTableConfiguration { "metadataAnnotationTable" Refused }
        UpdateBucketMetadataInventoryTableConfiguration { "metadataInventoryTable" Refused }
        UpdateBucketMetadataJournalTableConfiguration { "metadataJournalTable" Refused }
    }
    "POST" Bucket with OF_PULLS {
        DeleteObjects {
            "delete" Served:
            DeleteObject Object if CurrentOrUnversioned,
            DeleteObjectVersion Object if Version,
            GetObject Object if Probe,
            BypassGovernanceRetention Object if Bypass
        }
        PullChanges { "changes" Served: ListenBucketNotification Bucket, ListBucket Bucket }
        Replicate { "replica" Served: ReplicateObject Object }
    } as PutBucketConfiguration {
        CreateBucketMetadataConfiguration {
            "metadataConfiguration" Refused: CreateBucketMetadataTableConfiguration Bucket
        }
        CreateBucketMetadataTableConfiguration { "metadataTable" Refused: CreateBucketMetadataTableConfiguration Bucket }
    }
    "DELETE" Bucket with ID {
        DeleteBucket { Served: DeleteBucket Bucket }
        DeleteBucketTagging { "tagging" Served: PutBucketTagging Bucket }
    } as DeleteBucketConfiguration {
        DeleteBucketAnalyticsConfiguration { "analytics" Stub: PutAnalyticsConfiguration Bucket }
        DeleteBucketCors { "cors" Served: PutBucketCORS Bucket }
        DeleteBucketEncryption { "encryption" Served: PutEncryptionConfiguration Bucket }
        DeleteBucketIntelligentTieringConfiguration {
            "intelligent-tiering" Stub: PutIntelligentTieringConfiguration Bucket
        }
        DeleteBucketInventoryConfiguration { "inventory" Stub: PutInventoryConfiguration Bucket }
        DeleteBucketLifecycle { "lifecycle" Served: PutLifecycleConfiguration Bucket }
        DeleteBucketMetadataConfiguration {
            "metadataConfiguration" Refused: DeleteBucketMetadataTableConfiguration Bucket
        }
        DeleteBucketMetadataTableConfiguration { "metadataTable" Refused: DeleteBucketMetadataTableConfiguration Bucket }
        DeleteBucketMetricsConfiguration { "metrics" Stub: PutMetricsConfiguration Bucket }
        DeleteBucketOwnershipControls { "ownershipControls" Served: PutBucketOwnershipControls Bucket }
        DeleteBucketPolicy { "policy" Served: DeleteBucketPolicy Bucket }
        DeleteBucketReplication { "replication" Served: PutReplicationConfiguration Bucket }
        DeleteBucketWebsite { "website" Served: DeleteBucketWebsite Bucket }
        DeletePublicAccessBlock { "publicAccessBlock" Served: PutBucketPublicAccessBlock Bucket }
    }

    "HEAD" Object with OF_READS {
        HeadObject { Served: GetObject Object if Current, GetObjectVersion Object if Version }
    }
    "GET" Object with OF_READS {
        GetObject { Served: GetObject Object if Current, GetObjectVersion Object if Version }
        GetObjectAttributes {
            "attributes" Served:
            GetObject Object if Current, GetObjectAttributes Object if Current,
            GetObjectVersion Object if Version, GetObjectVersionAttributes Object if Version
        }
        GetObjectTagging {
            "tagging" Served: GetObjectTagging Object if Current, GetObjectVersionTagging Object if Version
        }
        ListParts { "uploadId" Served: ListMultipartUploadParts Object }
    } as GetObjectConfiguration {
        GetObjectAcl { "acl" Served: GetObjectAcl Object if Current, GetObjectVersionAcl Object if Version }
        ListObjectAnnotations { "annotation" Refused }
        GetObjectAnnotation { "annotation" + "annotationName" Refused }
        GetObjectLegalHold { "legal-hold" Served: GetObjectLegalHold Object }
        GetObjectRetention { "retention" Served: GetObjectRetention Object }
        GetObjectTorrent { "torrent" Refused: GetObjectTorrent Object }
    }
    "PUT" Object with OF_WRITES {
        PutObject {
            Served:
            PutObject Object,
            PutObjectTagging Object if Tags,
            PutObjectRetention Object if Retention,
            PutObjectLegalHold Object if LegalHold,
            PutObjectAcl Object if Shared,
            GetObject Object if Probe
        }
        CopyObject {
            + "x-amz-copy-source" Served:
            PutObject Object,
            PutObjectTagging Object if Tags,
            PutObjectRetention Object if Retention,
            PutObjectLegalHold Object if LegalHold,
            PutObjectAcl Object if Shared,
            GetObject Object if Probe,
            GetObject Source if Current,
            GetObjectVersion Source if Version
        }
        UploadPart { "uploadId" Served: PutObject Object }
        UploadPartCopy {
            "uploadId" + "x-amz-copy-source" Served:
            PutObject Object, GetObject Source if Current, GetObjectVersion Source if Version
        }
        PutObjectTagging {
            "tagging" Served: PutObjectTagging Object if Current, PutObjectVersionTagging Object if Version
        }
        RenameObject {
            "renameObject" Served: PutObject Object, GetObject Source, DeleteObject Source, GetObject Object if Probe
        }
    } as PutObjectConfiguration {
        PutObjectAcl { "acl" Served: PutObjectAcl Object if Current, PutObjectVersionAcl Object if Version }
        PutObjectAnnotation { "annotation" Refused }
        PutObjectLegalHold { "legal-hold" Served: PutObjectLegalHold Object }
        PutObjectRetention {
            "retention" Served:
            PutObjectRetention Object,
            BypassGovernanceRetention Object if Bypass
        }
        UpdateObjectEncryption { "encryption" Refused }
    }
    "POST" Object with OF_POSTS {
        CreateMultipartUpload {
            "uploads" Served:
            PutObject Object,
            PutObjectTagging Object if Tags,
            PutObjectRetention Object if Retention,
            PutObjectLegalHold Object if LegalHold,
            PutObjectAcl Object if Shared
        }
        CompleteMultipartUpload { "uploadId" Served: PutObject Object, GetObject Object if Probe }
        RestoreObject { "restore" Refused: RestoreObject Object }
        SelectObjectContent { "select" Refused: GetObject Object }
    }
    "DELETE" Object with OF_DELETIONS {
        DeleteObject {
            Served:
            DeleteObject Object if CurrentOrUnversioned,
            DeleteObjectVersion Object if Version,
            GetObject Object if Probe,
            BypassGovernanceRetention Object if Bypass
        }
        DeleteObjectTagging {
            "tagging" Served: DeleteObjectTagging Object if Current, DeleteObjectVersionTagging Object if Version
        }
        AbortMultipartUpload { "uploadId" Served: AbortMultipartUpload Object }
    } as DeleteObjectConfiguration {
        DeleteObjectAnnotation { "annotation" Refused }
    }

    elsewhere {
        PostObject {
            Served:
            PutObject Object,
            PutObjectTagging Object if Tags,
            PutObjectRetention Object if Retention,
            PutObjectLegalHold Object if LegalHold,
            PutObjectAcl Object if Shared,
            GetObject Object if Probe
        }
        WriteGetObjectResponse { Refused }

        GetBucketConfiguration { None }
        PutBucketConfiguration { None }
        DeleteBucketConfiguration { None }
        GetObjectConfiguration { None }
        PutObjectConfiguration { None }
        DeleteObjectConfiguration { None }
        SecurityToken { None }
        IdentityManagement { None }
        ReplicateSite { None }
        Preflight { None }
        Health { None }
        Unknown { None }
    }
}
