//! The party that uses a master key. Every function that wraps or unwraps a data key takes one, so that no request
//! reaches an SSE-KMS key without a policy check.

use holdfast_wire::sealed::KmsChoice;
use http::Extensions;
use s3s::{S3Result, s3_error};

use crate::auth::key_use::{KeyAction, KeyUse, authorize};
use crate::call::{Call, CallerIdentity, Invocation};

/// The party on whose behalf a data key is wrapped or unwrapped.
#[derive(Clone, Copy)]
pub enum KeyUser<'a> {
    /// The caller of a request, who reads or writes this object.
    Caller { call: &'a Call, bucket: &'a str, key: &'a str },
    /// A request that has not passed the guard. It may use no SSE-KMS key.
    Unidentified,
    /// The cluster's own work, such as replication, migration and rewrapping. It may use every key, so it must never
    /// return plaintext to a client.
    Cluster,
}

impl<'a> KeyUser<'a> {
    /// The caller of the request with these extensions.
    pub fn caller(extensions: &'a Extensions, bucket: &'a str, key: &'a str) -> Self {
        Call::of(extensions).map_or(Self::Unidentified, |call| Self::Caller { call, bucket, key })
    }

    /// Whether this is the root user, who may use every key.
    pub fn is_root(self) -> bool {
        matches!(self, Self::Caller { call, .. } if call.who().is_some_and(CallerIdentity::is_root))
    }

    /// The client's invocation, if this is a caller that identifies its retries.
    pub(super) fn invocation(self) -> Option<Invocation> {
        match self {
            Self::Caller { call, .. } => Invocation::of(call),
            Self::Unidentified | Self::Cluster => None,
        }
    }

    /// Checks the permission for `action` on the master key `name`.
    pub(super) fn authorize(self, action: KeyAction, name: &str, choice: &KmsChoice) -> S3Result<()> {
        match self {
            Self::Caller { call, bucket, key } => authorize(call, &KeyUse { action, name, choice, bucket, key }),
            Self::Unidentified => Err(s3_error!(AccessDenied, "Access Denied")),
            Self::Cluster => Ok(()),
        }
    }
}
