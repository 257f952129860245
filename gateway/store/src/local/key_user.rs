//! The party that uses a master key. Every function that wraps or unwraps a data key takes one, so that no request
//! reaches an SSE-KMS key without a policy check.

use holdfast_gateway_protocol::body::ReceivedBody;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::id::RequestId;
use s3s::{S3Result, s3_error};

use crate::encryption::{KeyAction, KeyUse};

/// What the object layer needs to know about the caller of a request.
pub trait KeyCaller: Sync {
    /// Whether this is the root user, who may use every key.
    fn is_root(&self) -> bool;

    /// Fails with AccessDenied unless the caller may use the key.
    fn authorize(&self, used: &KeyUse<'_>) -> S3Result<()>;

    /// Fails with AccessDenied if the caller is denied the key with which a remote store has encrypted the object,
    /// which is given as bucket and key.
    fn authorize_remote(&self, object: (&str, &str), choice: Option<&KmsChoice>) -> S3Result<()>;

    /// The ID of the write that stores `body`, if the caller identifies its retries.
    fn request_id_with(&self, body: &ReceivedBody) -> Option<RequestId>;
}

/// The party on whose behalf a data key is wrapped or unwrapped.
#[derive(Clone, Copy)]
pub enum KeyUser<'a> {
    /// The caller of a request, who reads or writes this object.
    Caller { call: &'a dyn KeyCaller, bucket: &'a str, key: &'a str },
    /// A request that has not passed the guard. It may use no SSE-KMS key.
    Unidentified,
    /// The cluster's own work, such as replication, migration and rewrapping. It may use every key, so it must never
    /// return plaintext to a client.
    Cluster,
}

impl KeyUser<'_> {
    /// Whether this is the root user, who may use every key.
    pub fn is_root(self) -> bool {
        matches!(self, Self::Caller { call, .. } if call.is_root())
    }

    /// The ID of the write that stores `body`, if this is a caller that identifies its retries.
    pub(super) fn request_id_with(self, body: &ReceivedBody) -> Option<RequestId> {
        match self {
            Self::Caller { call, .. } => call.request_id_with(body),
            Self::Unidentified | Self::Cluster => None,
        }
    }

    /// Checks the permission for `action` on the master key `name`.
    pub(super) fn authorize(self, action: KeyAction, name: &str, choice: &KmsChoice) -> S3Result<()> {
        match self {
            Self::Caller { call, bucket, key } => call.authorize(&KeyUse { action, name, choice, bucket, key }),
            Self::Unidentified => Err(s3_error!(AccessDenied, "Access Denied")),
            Self::Cluster => Ok(()),
        }
    }
}
