//! Audit records. The audit log receives every denial (one for each key of a bulk delete), every change to a bucket or
//! its configuration, every delete that bypasses a retention, and every call with which another site changes or reads
//! settings.

use std::net::IpAddr;

use holdfast_gateway_iam::policy::{Decision, StatementSource};
use holdfast_gateway_iam::records::inline;
use holdfast_gateway_protocol::operation::Operation;
use http::StatusCode;
use serde::Serialize;

use crate::call::CallNotes;

/// The reason in the record of a change whose client has disconnected.
pub const INTERRUPTED: &str = "the request was interrupted; the change may have been made";

/// One line of the audit log.
#[derive(Clone, Debug, Serialize)]
pub struct AuditRecord<'a> {
    /// Unix milliseconds.
    pub time_ms: u64,
    /// `s3`, `iam`, `admin`, `console` or `ldap`.
    pub interface: &'static str,
    /// The caller's ARN, as far as it is known.
    pub who: &'a str,
    /// See [`CallerIdentity::distinct_id`](crate::call::CallerIdentity::distinct_id).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub who_id: Option<String>,
    /// The access key that signed the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<&'a str>,
    /// The requested operation.
    pub what: &'a str,
    pub resource: &'a str,
    /// `done`, `refused` or `failed`.
    pub result: &'static str,
    /// The HTTP status of the response.
    pub status: u16,
    /// The S3 error code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'a str>,
    /// The reason for a denial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The missing permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed: Option<RequiredPermission<'a>>,
    /// The client's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<IpAddr>,
    pub request_id: &'a str,
}

/// A permission, as policies name it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RequiredPermission<'a> {
    pub action: &'a str,
    /// The resource's ARN.
    pub resource: &'a str,
}

/// The destination of audit records. Must not block for long.
pub trait AuditSink: Send + Sync + 'static {
    fn record(&self, record: &AuditRecord<'_>);
}

/// An optional audit sink.
#[derive(Clone, Default)]
pub struct Auditor(pub Option<std::sync::Arc<dyn AuditSink>>);

impl std::fmt::Debug for Auditor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Auditor(…)" } else { "Auditor(none)" })
    }
}

/// Whether an S3 request with this outcome belongs in the audit log.
pub fn concerns(operation: Operation, bypasses: bool, status: StatusCode) -> bool {
    use Operation as Op;
    let refused = matches!(status, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED);
    let administrative = matches!(
        operation,
        Op::CreateBucket
            | Op::DeleteBucket
            | Op::PutBucketTagging
            | Op::DeleteBucketTagging
            | Op::PutBucketConfiguration
            | Op::DeleteBucketConfiguration
    );
    // Any request that bypasses, sets or lifts a retention.
    let locked = bypasses || operation == Op::PutObjectConfiguration;
    let administrative = administrative || matches!(operation, Op::SecurityToken | Op::IdentityManagement);
    operation != Op::Health && (refused || administrative || locked)
}

/// The audit result for an HTTP status.
pub fn result(status: StatusCode) -> &'static str {
    match status {
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => "refused",
        status if status.is_client_error() || status.is_server_error() => "failed",
        _ => "done",
    }
}

/// The permission that the caller lacked.
pub fn needed(notes: &CallNotes) -> Option<RequiredPermission<'_>> {
    let refused = notes.refused.as_ref().filter(|refused| !refused.action.is_empty())?;
    Some(RequiredPermission { action: &refused.action, resource: &refused.resource })
}

/// The reason why the access check denied the request, for operators.
pub fn why(notes: &CallNotes) -> Option<String> {
    let refused = notes.refused.as_ref()?;
    let reason = match &refused.decision {
        Decision::Denied(source) => format!("denied by {}", place(source)),
        Decision::NotAllowed => "no policy allows the action".to_owned(),
        Decision::NotInSession => "the session or key policy does not allow it".to_owned(),
        Decision::Allowed(source) => format!("allowed by {}", place(source)),
    };
    Some(format!("{} on {}: {reason}", refused.action, refused.resource))
}

/// How [`place`] names a bucket policy.
pub const BUCKET_POLICY: &str = "the bucket's policy";

/// Describes the source of a decision, such as a policy statement.
pub fn place(source: &StatementSource) -> String {
    let named = |statement: &usize, sid: &Option<String>| match sid {
        Some(sid) => format!("statement {statement} ({sid})"),
        None => format!("statement {statement}"),
    };
    match source {
        StatementSource::Identity { policy, statement, sid } => {
            let policy = inline::label(policy).unwrap_or_else(|| format!("policy {policy}"));
            format!("{} of {policy}", named(statement, sid))
        }
        StatementSource::Session { statement, sid } => {
            format!("{} of the session or key policy", named(statement, sid))
        }
        StatementSource::Bucket { statement, sid } => format!("{} of {BUCKET_POLICY}", named(statement, sid)),
        StatementSource::Ownership => "bucket ownership".to_owned(),
        StatementSource::List => "an access control list (ACL)".to_owned(),
    }
}
