//! Why a claim makes no progress. Each problem becomes an Event that the claim's tenant reads, so none names another
//! tenant.

use holdfast_wire::id::BucketNameError;

use super::claim::Phase;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("StorageClass {0} does not exist")]
    NoSuchClass(String),
    #[error("StorageClass {class} is invalid: {reason}")]
    InvalidClass { class: String, reason: String },
    #[error("StorageClass {0} does not list this namespace in its parameter namespaces")]
    ClassNotAllowed(String),
    #[error("the provisioner does not serve this namespace; an administrator can add it to claims.namespaces")]
    NamespaceNotServed,
    #[error("the claim needs spec.generateBucketName or spec.bucketName")]
    NoBucketName,
    #[error("{0} is not a valid bucket name: {reason}", reason = BucketNameError)]
    InvalidBucketName(String),
    #[error("{key} cannot be {value}: expected {expected}")]
    InvalidLimit { key: String, value: String, expected: &'static str },
    #[error("{0} in additionalConfig is not supported; use maxSize and maxObjects")]
    UnsupportedConfig(String),
    #[error(
        "bucket {0} already exists, and a claim never takes over a bucket; use generateBucketName, or ask for a \
         StorageClass that names this bucket"
    )]
    BucketExists(String),
    #[error(
        "the bucket name {0} is reserved, because a StorageClass or a remote names it; use generateBucketName or \
         another name"
    )]
    Reserved(String),
    #[error("bucket {0}, which the StorageClass names, does not exist")]
    NoSuchBucket(String),
    #[error("bucket {0} was deleted or given to another owner; delete this claim and create a new one")]
    BucketLost(String),
    #[error(
        "a {0} with the name of this claim already exists, and is never overwritten; delete it or rename the claim"
    )]
    NameTaken(&'static str),
    #[error("other claims have every name that the ObjectBucket could have; rename the claim")]
    NoRecordName,
    #[error("the access key was removed; for a new one, delete the Secret and then change any annotation of the claim")]
    KeyRemoved,
    #[error("this site is not the primary of its pair, so the claim waits until it is promoted")]
    Standby,
    #[error("bucket {0} is being emptied, and is deleted afterwards")]
    Emptying(String),
    #[error(
        "bucket {0} has Object Lock, so it is deleted only after every retention and legal hold has ended; to keep it \
         and release the claim, an administrator can set reclaimPolicy of the ObjectBucket to Retain"
    )]
    Locked(String),
    #[error(
        "bucket {0} is replicated or being migrated, so it is not deleted; an administrator can end that, or set \
         reclaimPolicy of the ObjectBucket to Retain"
    )]
    Linked(String),
    #[error(
        "bucket {0} is empty, and is deleted once its history has expired; an administrator can turn the history off, \
         or set reclaimPolicy of the ObjectBucket to Retain"
    )]
    History(String),
}

/// What can resolve a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A change that a watch reports.
    Edit,
    /// A change that only another attempt reveals.
    Retry,
    /// The promotion of this site.
    Promotion,
}

impl Problem {
    /// The `reason` of the Event.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoSuchClass(_) => "StorageClassNotFound",
            Self::InvalidClass { .. } => "InvalidStorageClass",
            Self::ClassNotAllowed(_) | Self::NamespaceNotServed => "NamespaceNotAllowed",
            Self::NoBucketName | Self::InvalidBucketName(_) => "InvalidBucketName",
            Self::InvalidLimit { .. } | Self::UnsupportedConfig(_) => "InvalidAdditionalConfig",
            Self::BucketExists(_) => "BucketAlreadyExists",
            Self::Reserved(_) => "BucketNameReserved",
            Self::NoSuchBucket(_) | Self::BucketLost(_) => "BucketNotFound",
            Self::NameTaken(_) | Self::NoRecordName => "NameConflict",
            Self::KeyRemoved => "AccessKeyRemoved",
            Self::Standby => "SiteIsStandby",
            Self::Emptying(_) => "EmptyingBucket",
            Self::Locked(_) => "ObjectLock",
            Self::Linked(_) => "BucketInUse",
            Self::History(_) => "BucketHasHistory",
        }
    }

    /// The phase of a claim that is not bound. `None` if the provisioner has no business with the claim's status.
    pub fn phase(&self) -> Option<Phase> {
        match self {
            Self::NoSuchClass(_) | Self::NamespaceNotServed => None,
            // The Secret may be that of an earlier claim, which Kubernetes is about to delete.
            Self::NameTaken(_) | Self::NoSuchBucket(_) | Self::Emptying(_) | Self::Standby => Some(Phase::Pending),
            _ => Some(Phase::Failed),
        }
    }

    pub fn remedy(&self) -> Remedy {
        match self {
            Self::NoSuchClass(_)
            | Self::InvalidClass { .. }
            | Self::ClassNotAllowed(_)
            | Self::NamespaceNotServed
            | Self::NoBucketName
            | Self::InvalidBucketName(_)
            | Self::InvalidLimit { .. }
            | Self::UnsupportedConfig(_)
            | Self::BucketLost(_)
            | Self::KeyRemoved => Remedy::Edit,
            Self::BucketExists(_)
            | Self::Reserved(_)
            | Self::NoSuchBucket(_)
            | Self::NameTaken(_)
            | Self::NoRecordName
            | Self::Emptying(_)
            | Self::Locked(_)
            | Self::History(_)
            | Self::Linked(_) => Remedy::Retry,
            Self::Standby => Remedy::Promotion,
        }
    }
}

/// A user's text for a message: shortened, escaped and in quotes.
pub fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(80).collect::<String>())
}
