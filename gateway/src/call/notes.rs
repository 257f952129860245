//! What was found out about a request on the way, for whoever answers and logs it.

use crate::policy::Decision;

/// What was found out.
#[derive(Debug, Default)]
pub struct CallNotes {
    /// What was refused last, and why.
    pub refused: Option<DeniedAction>,
    /// Keys of a bulk delete that were refused, although the answer as a whole is a success.
    pub refused_keys: Vec<String>,
    /// Keys that a bulk delete removed which asked to go past retentions. Both with the version, where one was named.
    pub bypassed_keys: Vec<String>,
    /// The argument for which the operation refused it.
    pub argument: Option<BadArgument>,
}

/// One action that was refused.
#[derive(Debug)]
pub struct DeniedAction {
    /// The action; empty: the operation is nobody's but the root key's.
    pub action: String,
    /// The resource's ARN.
    pub resource: String,
    /// Why.
    pub decision: Decision,
}

/// An argument that cannot be, and is not known by the error's code alone. It is the source of an
/// [`S3Error`](s3s::S3Error): the server names the argument in the error document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadArgument {
    /// The version that the request names.
    #[error("Invalid version id specified")]
    Version,
    /// `x-amz-acl`.
    #[error("The canned ACL you requested does not exist")]
    CannedAcl,
}
