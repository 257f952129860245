//! How every admin operation reads and changes the identities.

use holdfast_cluster::router::IdentityChangeError;
use holdfast_gateway_iam::records;
use holdfast_wire::id::GroupId;
use holdfast_wire::identity::{Identities, IdentityChange, IdentityRefusal};
use holdfast_wire::request::RootRefusal;

use super::context::Admin;
use super::error::AdminError;
use crate::cluster::OperationError;

impl Admin {
    /// The current users, groups, roles, keys and policies. Only what has changed since this process last read them is
    /// transferred.
    pub async fn identities(&self) -> Result<Identities, AdminError> {
        let read = self.cluster.router().identity_copy().read(|request| self.cluster.root(request)).await?;
        Ok(read.ok_or(OperationError::UnexpectedResponse)?.identities)
    }

    /// Applies the changes that `decide` computes from the current identities, and retries after a concurrent change.
    /// Returns whether there were any. The original of a translated policy is removed together with the policy, and
    /// the removal of a key is recorded.
    pub async fn change_identities(
        &self,
        decide: impl Fn(&Identities) -> Result<Vec<IdentityChange>, AdminError>,
    ) -> Result<bool, AdminError> {
        self.cluster.require_quorum(GroupId::ROOT)?;
        let decide = move |now: &Identities| -> Result<Vec<IdentityChange>, AdminError> {
            let mut changes = decide(now)?;
            changes.extend(records::remove_originals(now, &changes));
            changes.extend(self.record_revocations(now, &changes));
            Ok(changes)
        };
        self.cluster.router().change_identities(decide).await.map_err(|error| match error {
            IdentityChangeError::Rejected(error) => error,
            IdentityChangeError::Refused(RootRefusal::Identity(IdentityRefusal::NoSuch { kind, name })) => {
                AdminError::NoSuch { kind, name }
            }
            IdentityChangeError::Refused(RootRefusal::Identity(refusal)) => AdminError::Refused(refusal),
            IdentityChangeError::Refused(refusal) => OperationError::Refused(refusal).into(),
            IdentityChangeError::Contention => AdminError::Contention,
            IdentityChangeError::Call(error) => OperationError::of(GroupId::ROOT, error).into(),
            IdentityChangeError::UnexpectedResponse => OperationError::UnexpectedResponse.into(),
        })
    }
}
