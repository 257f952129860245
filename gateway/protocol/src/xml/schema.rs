//! The supported elements of each operation's XML document. Any other element is rejected, because s3s would skip it
//! and the client would be told that something was done which was not.
//!
//! A test compares these lists with the latest S3 API model.

use crate::operation::Operation;

/// An element and its allowed children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaElement {
    /// The name, without a namespace prefix.
    pub name: &'static str,
    /// The allowed children.
    pub within: &'static [SchemaElement],
}

impl SchemaElement {
    /// The allowed children of the element `name` among `these`; `None` if that element is not allowed.
    pub fn within(these: &'static [Self], name: &str) -> Option<&'static [Self]> {
        let found = these.iter().find(|element| element.name == name || element.name == ANY)?;
        Some(if found.name == ANY { these } else { found.within })
    }
}

/// The format of an operation's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schema {
    /// A document with these elements below its root.
    Xml(&'static [SchemaElement]),
    /// A policy document.
    Json,
}

/// In a list of elements, allows any other element at any depth. The operation rejects the parent with its own message.
pub const ANY: &str = "ANY";

macro_rules! elements {
    ($($name:ident $({ $($within:tt)* })?)*) => {
        &[$(SchemaElement { name: stringify!($name), within: elements!($($($within)*)?) }),*]
    };
}

macro_rules! documents {
    ($($operation:ident { $($elements:tt)* })*) => {
        /// The operations whose XML bodies are parsed, with the elements below the root.
        pub const DOCUMENTS: &[(Operation, &[SchemaElement])] = &[$((Operation::$operation, elements!($($elements)*))),*];
    };
}

documents! {
    CompleteMultipartUpload {
        Part {
            PartNumber ETag ChecksumCRC32 ChecksumCRC32C ChecksumCRC64NVME ChecksumSHA1 ChecksumSHA256 ChecksumSHA512
            ChecksumMD5 ChecksumXXHASH64 ChecksumXXHASH3 ChecksumXXHASH128
        }
    }
    CreateBucket { LocationConstraint Tags { Tag { Key Value } } }
    DeleteObjects { Object { Key VersionId ETag LastModifiedTime Size } Quiet }
    PutBucketAccelerateConfiguration { Status }
    PutBucketAcl {
        Owner { ID DisplayName }
        AccessControlList { Grant { Grantee { ID DisplayName EmailAddress URI } Permission } }
    }
    PutBucketCors { CORSRule { ID AllowedHeader AllowedMethod AllowedOrigin ExposeHeader MaxAgeSeconds } }
    PutBucketEncryption {
        Rule {
            ApplyServerSideEncryptionByDefault { SSEAlgorithm KMSMasterKeyID }
            BucketKeyEnabled
            BlockedEncryptionTypes { EncryptionType }
        }
    }
    PutBucketLifecycleConfiguration {
        Rule {
            ID Status Prefix
            Filter {
                Prefix Tag { Key Value } ObjectSizeGreaterThan ObjectSizeLessThan
                And { Prefix Tag { Key Value } ObjectSizeGreaterThan ObjectSizeLessThan }
            }
            Expiration { Date Days ExpiredObjectDeleteMarker }
            NoncurrentVersionExpiration { NoncurrentDays NewerNoncurrentVersions }
            AbortIncompleteMultipartUpload { DaysAfterInitiation }
            Transition { Date Days StorageClass }
            NoncurrentVersionTransition { NoncurrentDays NewerNoncurrentVersions StorageClass }
        }
    }
    PutBucketLogging { LoggingEnabled { ANY } }
    PutBucketNotificationConfiguration {
        QueueConfiguration { Queue Id Event Filter { S3Key { FilterRule { Name Value } } } }
        TopicConfiguration { Topic Id Event Filter { S3Key { FilterRule { Name Value } } } }
        CloudFunctionConfiguration { CloudFunction Id Event Filter { S3Key { FilterRule { Name Value } } } }
        EventBridgeConfiguration { ANY }
    }
    PutBucketOwnershipControls { Rule { ObjectOwnership } }
    PutBucketReplication {
        Role
        Rule {
            ID Priority Status Prefix
            Filter { Prefix Tag { Key Value } And { Prefix Tag { Key Value } } }
            DeleteMarkerReplication { Status }
            DeleteReplication { Status }
            ExistingObjectReplication { Status }
            SourceSelectionCriteria { ReplicaModifications { Status } SseKmsEncryptedObjects { Status } }
            Destination {
                Bucket Account StorageClass
                AccessControlTranslation { Owner }
                EncryptionConfiguration { ReplicaKmsKeyID }
                Metrics { Status EventThreshold { Minutes } }
                ReplicationTime { Status Time { Minutes } }
            }
        }
    }
    PutBucketRequestPayment { Payer }
    PutBucketTagging { TagSet { Tag { Key Value } } }
    PutBucketVersioning { Status MfaDelete }
    PutBucketWebsite {
        ErrorDocument { Key }
        IndexDocument { Suffix }
        RedirectAllRequestsTo { HostName Protocol }
        RoutingRules {
            RoutingRule {
                Condition { HttpErrorCodeReturnedEquals KeyPrefixEquals }
                Redirect { HostName HttpRedirectCode Protocol ReplaceKeyPrefixWith ReplaceKeyWith }
            }
        }
    }
    PutObjectAcl {
        Owner { ID DisplayName }
        AccessControlList { Grant { Grantee { ID DisplayName EmailAddress URI } Permission } }
    }
    PutObjectLegalHold { Status }
    PutObjectLockConfiguration { ObjectLockEnabled Rule { DefaultRetention { Mode Days Years } } }
    PutObjectRetention { Mode RetainUntilDate }
    PutObjectTagging { TagSet { Tag { Key Value } } }
    PutPublicAccessBlock { BlockPublicAcls IgnorePublicAcls BlockPublicPolicy RestrictPublicBuckets }
}

/// The format of the body of `operation`; `None` if it has no body that is parsed.
pub fn of(operation: Operation) -> Option<Schema> {
    if operation == Operation::PutBucketPolicy {
        return Some(Schema::Json);
    }
    DOCUMENTS.iter().find(|(name, _)| *name == operation).map(|(_, elements)| Schema::Xml(elements))
}
