//! Which elements the documents of S3's operations have here. What stands in none of these lists is refused: s3s would skip it, and the
//! client would be told that something was done which was not.
//!
//! A test holds this against the newest model of S3 that there is.

use crate::operation::Operation;

/// An element, and those that may stand in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaElement {
    /// Its name, without a prefix.
    pub name: &'static str,
    /// What may stand in it.
    pub within: &'static [SchemaElement],
}

impl SchemaElement {
    /// What may stand in an element `name` that stands among `these`; `None`: it must not.
    pub fn within(these: &'static [Self], name: &str) -> Option<&'static [Self]> {
        let found = these.iter().find(|element| element.name == name || element.name == ANY)?;
        Some(if found.name == ANY { these } else { found.within })
    }
}

/// What the body of an operation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schema {
    /// A document with these elements below its root.
    Xml(&'static [SchemaElement]),
    /// A policy.
    Json,
}

/// In a list of elements: every other, however deep. The operation refuses what holds them, in words of its own.
pub const ANY: &str = "ANY";

macro_rules! elements {
    ($($name:ident $({ $($within:tt)* })?)*) => {
        &[$(SchemaElement { name: stringify!($name), within: elements!($($($within)*)?) }),*]
    };
}

macro_rules! documents {
    ($($operation:ident { $($elements:tt)* })*) => {
        /// The operations whose bodies are XML that is read, with the elements below the root.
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
        TopicConfiguration { ANY } QueueConfiguration { ANY } CloudFunctionConfiguration { ANY } EventBridgeConfiguration { ANY }
    }
    PutBucketOwnershipControls { Rule { ObjectOwnership } }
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

/// What the body of `operation` is; `None`: it has none that is read.
pub fn of(operation: Operation) -> Option<Schema> {
    if operation == Operation::PutBucketPolicy {
        return Some(Schema::Json);
    }
    DOCUMENTS.iter().find(|(name, _)| *name == operation).map(|(_, elements)| Schema::Xml(elements))
}
