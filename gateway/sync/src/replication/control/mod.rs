//! What operators and bucket owners do with replication: start and stop it, verify it, and switch roles.
//!
//! ```text
//! start    finds and probes the destination, after naming what it would destroy there (preview)
//! demote   a primary has its standby try the way back (rehearsal), pauses writes and sends the rest (switch) ─▶ standby
//! rejoin   a fenced bucket is compared with the new primary (divergence, keep) ─▶ standby
//! promote  a standby or a fenced bucket ─▶ primary
//! ```
//!
//! The root group decides every transition. Each operation can be repeated after any failure.

mod demote;
mod divergence;
mod error;
mod keep;
mod preview;
mod profile;
mod promote;
mod rehearsal;
mod rejoin;
#[cfg(test)]
mod repeat_tests;
mod restart;
mod start;
pub(crate) mod switch;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RequestModes;
use holdfast_gateway_iam::root_only;
use holdfast_gateway_store::RemoteError;
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{PassCause, ReplicationChange, ReplicationLink, ReplicationRefusal, SiteReport};
use holdfast_wire::site::SiteMember;
use tokio::time::timeout;

pub(crate) use self::demote::check_backlog;
pub use self::demote::{Demotion, DemotionOutcome, OnDivergence, SwitchBlocker};
pub use self::divergence::{DivergenceKind, DivergenceTotals, DivergentVersion};
pub use self::error::ControlError;
pub use self::keep::UnsuitableBucket;
pub use self::preview::{EffectKind, ForeseenEffect, OverwritePage};
pub use self::profile::SiteMismatch;
pub use self::promote::{Promotion, PromotionFacts, PromotionOutcome, PromotionWarning};
pub(crate) use self::promote::{is_remote_misconfigured, promotion_obstacle};
use super::{ReplicationError, Replicator};

/// How long the other site has to respond while somebody waits for a command. A site that is gone may drop packets.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);

const STRONG: RequestModes = RequestModes { ack: None, read: Some(ReadMode::Strong), seq: None };

impl Replicator {
    /// Removes the link and gives up the backlog. It succeeds if the bucket is not replicated.
    ///
    /// A copy that its primary site no longer replicates stays private. Its policy and ACLs may have been tightened
    /// there, and it may have objects that were deleted there.
    pub async fn stop(&self, bucket: &Bucket, force: bool) -> Result<(), ControlError> {
        // The root group refuses this too, but the member could be detached before it decides.
        if SiteMember::of(bucket).is_some() && self.router().site().await?.is_some() {
            return Err(ReplicationRefusal::SiteMember.into());
        }
        if force && SiteMember::is_detached(bucket) {
            let denial = BucketChange::Document(Document::Policy, Some(root_only::released_policy(bucket)));
            self.router().change_bucket(bucket.name.clone(), denial).await?;
        }

        match self.transition(bucket, ReplicationChange::Stop { force }).await {
            Ok(_) | Err(ControlError::Refused(ReplicationRefusal::NotReplicated)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Requests a pass that also reads `bytes_ppm` parts per million of the objects. It does not wait for the pass.
    pub async fn verify(&self, bucket: &Bucket, bytes_ppm: u32) -> Result<(), ControlError> {
        self.transition(bucket, ReplicationChange::RequestPass { cause: PassCause::Verify, bytes_ppm }).await.map(drop)
    }

    /// Sets the access key with which the partner may call this bucket.
    pub async fn allow(&self, bucket: &Bucket, key: String) -> Result<(), ControlError> {
        self.transition(bucket, ReplicationChange::Allow { key }).await.map(drop)
    }

    async fn transition(&self, bucket: &Bucket, change: ReplicationChange) -> Result<Arc<Bucket>, ControlError> {
        Ok(self.router().change_replication(bucket.id, change).await?)
    }

    /// Waits until every shard enforces the current role. An interrupted transition may not have reached all of them.
    async fn confirm_role(&self, name: &BucketName) -> Result<(), ControlError> {
        Ok(self.router().ensure_bucket(name, None).await?)
    }

    /// Reads a paired bucket that switches roles on its own from the root group.
    async fn paired_now(&self, name: &BucketName) -> Result<(Arc<Bucket>, ReplicationLink), ControlError> {
        let bucket = self.router().bucket_now(name).await?;
        let link = link_of(&bucket)?;
        if bucket.configuration.relations.site.is_some() {
            return Err(ReplicationRefusal::SiteMember.into());
        }
        if link.role.is_paired() { Ok((bucket, link)) } else { Err(ControlError::NotPaired) }
    }

    /// Announces this primary. The standby adopts the time in an announcement, so it must not be left out.
    async fn announce_now(&self, bucket: &Bucket) -> Result<SiteReport, ControlError> {
        let complete_ms = self.progress_now(bucket).await?.complete_ms;
        contact(self.announce(bucket, complete_ms)).await
    }

    /// Asks the partner for its role.
    async fn partner_report(&self, bucket: &Bucket, link: &ReplicationLink) -> Result<SiteReport, ControlError> {
        self.probe(bucket, &link.other).await?.ok_or(ControlError::PartnerUnpaired)
    }
}

pub(super) fn link_of(bucket: &Bucket) -> Result<ReplicationLink, ControlError> {
    Ok(ReplicationLink::of(bucket).ok_or(ReplicationRefusal::NotReplicated)?)
}

/// Limits the duration of a call to the other side.
pub(super) async fn contact<T>(call: impl Future<Output = Result<T, ReplicationError>>) -> Result<T, ControlError> {
    Ok(timeout(CONTACT_TIMEOUT, Box::pin(call)).await.unwrap_or_else(|_| Err(RemoteError::Timeout.into()))?)
}
