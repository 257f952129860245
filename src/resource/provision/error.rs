//! Mistakes in a provision file.

use holdfast_gateway_sync::feed::rules::RuleError;

use crate::admin::AdminError;

#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("{what} {name:?} needs {element} or {element}_file")]
    Incomplete { what: &'static str, name: String, element: &'static str },
    #[error("bucket {0:?} is a remote bucket: configure its versioning, quota and lifecycle rules in the remote")]
    RemoteBucket(String),
    #[error("bucket {0:?} is a remote bucket, which cannot have a history: migrate it first")]
    RemoteHistory(String),
    #[error("bucket {0:?} sets both `on` and `placement`, which applies only to buckets in this cluster")]
    RemotePlacement(String),
    #[error("bucket {0:?} sets `existing`, so `on` must name the remote that has it")]
    NoRemote(String),
    #[error("remote {0:?} needs endpoint and access_key, or one of webhook, redis, nats and kafka")]
    NoAddress(String),
    #[error("remote {0:?} mixes the settings of an S3 store with those of a notification target")]
    StoreAndTarget(String),
    #[error("remote {0:?} names a file, but the server reads no files: send the secret itself")]
    UnreadFiles(String),
    #[error("the events of bucket {0:?}: {1}")]
    Events(String, RuleError),
    #[error("bucket {bucket:?} sends events to {target:?}, which must be a target whose `for` includes the bucket")]
    NoTarget { bucket: String, target: String },
    #[error("bucket {bucket:?} replicates to {remote:?}, which must be a store whose `for` includes the bucket")]
    NoDestination { bucket: String, remote: String },
    #[error("the standby {0:?} needs both standby_of and standby_key, and cannot have `on` or replicate_to")]
    Standby(String),
    #[error("user {0:?} comes from the LDAP directory: give its DN as `ldap`, or choose another name for a local user")]
    DirectoryUser(String),
    #[error("[site] adds the remote {0:?} itself, so give the partner or the entry of [[remotes]] another name")]
    PartnerIsRemote(String),
}

impl From<ProvisionError> for AdminError {
    fn from(error: ProvisionError) -> Self {
        Self::invalid(error)
    }
}
