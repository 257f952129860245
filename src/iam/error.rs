//! Errors, with the codes and statuses of AWS's "IAM API Reference".

use holdfast_gateway::iam::{IamError, NO_SUCH_ENTITY};
use holdfast_gateway_iam::policy::PolicyProblem;
use holdfast_wire::identity::{EntityKind, IdentityRefusal};
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::SiteRefusal;
use http::StatusCode;

use crate::admin::AdminError;
use crate::cluster::OperationError;

#[derive(Debug, thiserror::Error)]
pub enum ActionError {
    #[error("Holdfast does not support the IAM action {0}")]
    Action(String),
    #[error("Holdfast does not support the parameter {parameter} of {action}")]
    Parameter { action: String, parameter: String },
    #[error("The required parameter {0} is missing")]
    Missing(String),
    #[error("The parameter {parameter} must be {expected}")]
    Invalid { parameter: String, expected: String },
    #[error("{0}")]
    Tags(String),
    /// Something other than a stored entity does not exist.
    #[error("{0} cannot be found")]
    NotFound(String),
    #[error("Holdfast does not have {0}. Of the policies that AWS manages, it has {1}")]
    NotBuiltIn(String, String),
    #[error("Cannot delete {} {name:?} while it has {what}", kind.as_str())]
    InUse { kind: EntityKind, name: String, what: &'static str },
    #[error("Cannot delete the default version of a policy")]
    DefaultVersion,
    #[error("The number of {what} cannot be greater than {max}")]
    Limit { what: &'static str, max: usize },
    #[error("Cannot change {} {name:?} through the IAM API, because {why}", kind.as_str())]
    Unmodifiable { kind: EntityKind, name: String, why: &'static str },
    #[error(
        "Holdfast cannot rename a user, because buckets, objects and policies refer to its name. Create a new user, \
         in Terraform with -replace"
    )]
    Rename,
    #[error("{}", .0.message)]
    Denied(IamError),
    #[error(transparent)]
    Admin(AdminError),
}

impl ActionError {
    pub fn invalid(parameter: &str, expected: impl Into<String>) -> Self {
        Self::Invalid { parameter: parameter.to_owned(), expected: expected.into() }
    }

    fn class(&self) -> (StatusCode, &'static str) {
        let bad = StatusCode::BAD_REQUEST;
        match self {
            Self::Action(_) => (bad, "InvalidAction"),
            Self::Parameter { .. } | Self::Missing(_) | Self::Invalid { .. } | Self::Rename => (bad, "ValidationError"),
            Self::Tags(_) => (bad, "InvalidInput"),
            Self::NotFound(_) | Self::NotBuiltIn(..) => (StatusCode::NOT_FOUND, NO_SUCH_ENTITY),
            Self::InUse { .. } | Self::DefaultVersion => (StatusCode::CONFLICT, "DeleteConflict"),
            Self::Limit { .. } => (StatusCode::CONFLICT, "LimitExceeded"),
            Self::Unmodifiable { .. } => (bad, "UnmodifiableEntity"),
            Self::Denied(error) => (error.status, error.code),
            Self::Admin(error) => admin_class(error),
        }
    }
}

fn admin_class(error: &AdminError) -> (StatusCode, &'static str) {
    let (bad, unavailable) = (StatusCode::BAD_REQUEST, (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"));
    match error {
        AdminError::Exists { .. } => (StatusCode::CONFLICT, "EntityAlreadyExists"),
        AdminError::Policy { error, .. } if matches!(error.problem, PolicyProblem::TooLarge(_)) => {
            (StatusCode::CONFLICT, "LimitExceeded")
        }
        AdminError::Policy { .. } => (bad, "MalformedPolicyDocument"),
        AdminError::Refused(IdentityRefusal::Dangling { .. }) => (StatusCode::CONFLICT, "DeleteConflict"),
        AdminError::Operation(OperationError::Refused(RootRefusal::Site(SiteRefusal::Follows(role)))) => {
            if *role == SiteRole::Demoting { unavailable } else { (StatusCode::FORBIDDEN, "AccessDenied") }
        }
        // A bucket that is deleted during the removal of a user must not make the user seem to be gone.
        AdminError::NoSuchBucket(_) => unavailable,
        error => match error.status() {
            StatusCode::NOT_FOUND => (StatusCode::NOT_FOUND, NO_SUCH_ENTITY),
            StatusCode::CONFLICT => (bad, "UnmodifiableEntity"),
            status if status.is_server_error() => unavailable,
            _ => (bad, "ValidationError"),
        },
    }
}

/// Also recovers an error of this type that has passed through `crate::resource`.
impl From<AdminError> for ActionError {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Resource { status, cause } => match cause.downcast::<Self>() {
                Ok(own) => *own,
                Err(cause) => Self::Admin(AdminError::Resource { status, cause }),
            },
            error => Self::Admin(error),
        }
    }
}

impl From<ActionError> for IamError {
    fn from(error: ActionError) -> Self {
        let (status, code) = error.class();
        Self { status, code, message: error.to_string() }
    }
}
