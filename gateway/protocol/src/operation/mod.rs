//! S3's operations. The [`table`] has one row for each: what selects it, how it is supported, and which permissions it
//! needs.
//!
//! The guard determines a request's operation once, and later stages receive the [`Operation`].

mod requirement;
#[macro_use]
mod row;
mod table;

pub use self::requirement::{Requirement, RequirementCondition, RequirementTarget};
pub use self::row::{OperationGroup, OperationRow, OperationSupport};
pub use self::table::Operation;

/// The kind of resource that a request's path names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    /// The service root, which covers all buckets.
    Service,
    Bucket,
    Object,
}

impl PathKind {
    /// The name that CORS errors use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Service => "SERVICE",
            Self::Bucket => "BUCKET",
            Self::Object => "OBJECT",
        }
    }
}

impl Operation {
    /// Whether the body is an object's content, streamed; every other body is a small document.
    pub fn streams(self) -> bool {
        matches!(self, Self::PutObject | Self::UploadPart | Self::PostObject) || self.is_of_partner()
    }

    /// Whether another site sends it, for a paired bucket or for the site itself. The gateway reads the body only for
    /// that site's key.
    pub fn is_of_partner(self) -> bool {
        matches!(self, Self::Replicate | Self::ReplicateSite)
    }

    /// Whether the body is a document that [`xml::plain`](crate::xml::plain) reads. The body of an STS or IAM request
    /// is a form.
    pub fn has_document(self) -> bool {
        !self.streams() && !matches!(self, Self::SecurityToken | Self::IdentityManagement)
    }

    /// Whether the operation reads the change feed. The gateway serves it without a handler of s3s.
    pub fn watches(self) -> bool {
        matches!(self, Self::ListenBucketNotification | Self::PullChanges)
    }

    /// Whether s3s only authenticates and authorizes the operation, because it has no handler for it.
    pub fn is_extension(self) -> bool {
        self.watches() || self == Self::GetBucketReplicationMetrics
    }

    /// The operation under which metrics and logs report this one. Configurations of one kind share an operation.
    pub fn counted(self) -> Self {
        self.row().counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_carried_out_has_rights_that_allow_it() {
        for operation in Operation::ALL
            .iter()
            .filter(|of| matches!(of.row().support, OperationSupport::Served | OperationSupport::Stub))
        {
            assert!(!operation.row().needs.is_empty(), "{} is the root key's alone", operation.name());
        }
    }
}
