//! Errors, with the codes that MinIO's clients act on.

use bytes::Bytes;
use holdfast_gateway::auth::root_signature::RootSignatureError;
use holdfast_gateway::http::ErrorCode;
use holdfast_wire::identity::EntityKind;
use http::{Response, StatusCode};
use serde_json::json;

use super::call;
use super::encryption::CipherError;
use super::replication::TargetError;
use crate::admin::AdminError;

#[derive(Debug, thiserror::Error)]
pub enum McError {
    #[error("This is Holdfast, which does not implement this part of MinIO's admin API. {0}")]
    NotOffered(&'static str),
    /// Newer clients then repeat the request with version 3.
    #[error("This is Holdfast, which implements only version 3 of MinIO's admin API")]
    Version,
    #[error(transparent)]
    Signature(#[from] RootSignatureError),
    #[error("The request body is larger than {0} bytes")]
    TooLarge(usize),
    #[error("The request body was truncated or did not arrive in time")]
    Incomplete,
    #[error("Too many requests are in flight. Please try again")]
    Busy,
    #[error("The request body does not match the x-amz-content-sha256 header")]
    BodyHash,
    #[error(transparent)]
    Cipher(#[from] CipherError),
    #[error("The request body is not the expected JSON document")]
    Document,
    #[error("{0}")]
    Argument(&'static str),
    #[error("The policy is refused: {0}")]
    Policy(String),
    #[error("The LDAP directory is unavailable: {0}")]
    Directory(String),
    /// `mc` treats this as success.
    #[error("The policy change is already in effect")]
    AlreadyApplied,
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Admin(#[from] AdminError),
}

impl McError {
    pub fn status(&self) -> StatusCode {
        self.class().0
    }

    pub fn code(&self) -> &'static str {
        self.class().1
    }

    pub fn response(&self) -> Response<Bytes> {
        let mut response = call::json(self.status(), &json!({ "Code": self.code(), "Message": self.to_string() }));
        response.extensions_mut().insert(ErrorCode(self.code().into()));
        response
    }

    fn class(&self) -> (StatusCode, &'static str) {
        let bad = StatusCode::BAD_REQUEST;
        match self {
            Self::NotOffered(_) => (StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
            Self::Version => (StatusCode::UPGRADE_REQUIRED, "XMinioAdminVersionMismatch"),
            Self::Signature(error) => (StatusCode::FORBIDDEN, error.code()),
            Self::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "EntityTooLarge"),
            Self::Busy => (StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
            Self::Directory(_) => (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
            Self::Incomplete => (bad, "IncompleteBody"),
            Self::BodyHash => (bad, "XAmzContentSHA256Mismatch"),
            Self::Cipher(CipherError::Internal) => (StatusCode::INTERNAL_SERVER_ERROR, "InternalError"),
            Self::Cipher(CipherError::Undecryptable) | Self::Document => (bad, "XMinioAdminConfigBadJSON"),
            Self::Argument(_) | Self::Target(_) => (bad, "XMinioAdminInvalidArgument"),
            Self::Policy(_) => (bad, "XMinioMalformedIAMPolicy"),
            Self::AlreadyApplied => (bad, "XMinioAdminPolicyChangeAlreadyApplied"),
            Self::Admin(error) => (error.status(), admin_code(error)),
        }
    }
}

fn admin_code(error: &AdminError) -> &'static str {
    match error {
        AdminError::NoSuch { kind: EntityKind::User, .. } => "XMinioAdminNoSuchUser",
        AdminError::NoSuch { kind: EntityKind::Group, .. } => "XMinioAdminNoSuchGroup",
        AdminError::NoSuch { kind: EntityKind::Policy, .. } => "XMinioAdminNoSuchPolicy",
        AdminError::NoSuch { kind: EntityKind::Key, .. } => "XMinioInvalidIAMCredentials",
        AdminError::NoSuchBucket(_) => "NoSuchBucket",
        error if error.status().is_server_error() => "ServiceUnavailable",
        error if error.status() == StatusCode::CONFLICT => "XMinioIAMActionNotAllowed",
        _ => "XMinioAdminInvalidArgument",
    }
}
