//! Facts collected while a request is processed, for the response and the logs.

use holdfast_gateway_iam::policy::Decision;
use holdfast_gateway_protocol::error::BadArgument;
use holdfast_wire::site::SettingsVersion;
use http::StatusCode;

use super::ObjectName;

#[derive(Debug, Default)]
pub struct CallNotes {
    /// The most recent denial.
    pub refused: Option<DeniedAction>,
    /// Keys of a bulk delete that were denied, although the response as a whole is a success.
    pub refused_keys: Vec<String>,
    /// Keys that a bulk delete removed while bypassing retention. Both lists include the version, if one was given.
    pub bypassed_keys: Vec<String>,
    /// The source of a copy or rename, even if the request was denied.
    pub source: Option<ObjectName>,
    /// The call of the other site that belongs in the audit log, and whether its response carries a refusal.
    pub site_call: Option<(&'static str, bool)>,
    /// The argument that the operation rejected.
    pub argument: Option<BadArgument>,
    /// The settings under which a read at a standby site was authorized.
    pub settings: Option<SettingsVersion>,
    /// Whether a read has no such settings, and so must not be served from a standby's bucket.
    pub has_cached_rules: bool,
    /// The action of an IAM request.
    pub iam: Option<IamNote>,
    pub late_failure: Option<LateFailure>,
}

/// The error of a long operation whose client had already got a 200.
#[derive(Debug)]
pub struct LateFailure {
    pub status: StatusCode,
    pub code: String,
}

/// What the audit log says about an IAM request.
#[derive(Debug)]
pub struct IamNote {
    pub action: String,
    /// The users, policies and other entities that it names.
    pub subject: String,
    /// Reads are not audited, unless they are refused.
    pub is_audited: bool,
    /// The reason for a failure.
    pub why: Option<String>,
}

/// One action that was denied.
#[derive(Debug)]
pub struct DeniedAction {
    /// The action; empty if only the root key may perform the operation.
    pub action: String,
    /// The resource's ARN.
    pub resource: String,
    pub decision: Decision,
}
