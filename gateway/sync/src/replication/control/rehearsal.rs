//! Tries what a promotion and the reverse replication need, before a planned switch pauses any write.
//!
//! ```text
//! primary ── Rehearse ──▶ standby: an era is left, every shard responds, the quota holds, the default encryption works
//! primary ◀─ CheckAccess ─ standby: with the remote and the key that it will use as the primary
//! ```

use std::time::Duration;

use futures::future::try_join3;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::RemoteError;
use holdfast_gateway_store::local::{KeyUser, RequestedEncryption};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, ReplicationLink, ReplicationRefusal};
use tokio::time::timeout;

use super::{CONTACT_TIMEOUT, ControlError, SwitchBlocker, contact};
use crate::replication::partner::done;
use crate::replication::protocol::{PartnerCall, PartnerRefusal};
use crate::replication::{ReplicationError, Replicator};

/// It is longer than the standby's own timeouts, so that the standby can say which of its requests got no response.
const REHEARSAL_TIMEOUT: Duration = CONTACT_TIMEOUT.saturating_mul(2);

/// What a standby lacks in order to take over. The primary's operator reads the text.
#[derive(Debug, thiserror::Error)]
pub(in crate::replication) enum RehearsalError {
    #[error(transparent)]
    Refused(#[from] ReplicationRefusal),
    #[error("not all of its shards respond: {0}")]
    Shards(String),
    #[error(
        "its bucket has {used} {unit} and a quota of {limit}, so writes would get QuotaExceeded: raise the quota there \
         with `holdfast bucket quota`"
    )]
    Quota { used: u64, limit: u64, unit: &'static str },
    #[error("the bucket's default encryption fails in its cluster: {0}")]
    Encryption(String),
    #[error("its call to this site through its remote {remote:?} failed: {cause}")]
    Callback { remote: String, cause: String },
    #[error("the bucket is encrypted by default, and its remote {0:?} needs an https endpoint to send data keys")]
    NotConfidential(String),
}

impl Replicator {
    /// Has the standby rehearse its promotion.
    pub(super) async fn request_rehearsal(&self, bucket: &Bucket, link: &ReplicationLink) -> Result<(), ControlError> {
        if PlantedBug::WayBackUntried.is_planted() {
            return Ok(());
        }
        let call = async { self.partner(bucket, &link.other).await?.call(PartnerCall::Rehearse).await };
        match timeout(REHEARSAL_TIMEOUT, Box::pin(call)).await.unwrap_or_else(|_| Err(RemoteError::Timeout.into())) {
            Ok(response) => Ok(done(response)?),
            Err(ReplicationError::Partner(PartnerRefusal::Other(why))) => Err(SwitchBlocker::NotReady(why).into()),
            Err(error) => Err(SwitchBlocker::Failed(ControlError::from(error).to_string()).into()),
        }
    }

    /// The standby's part.
    pub(in crate::replication) async fn rehearse_promotion(&self, bucket: &Bucket) -> Result<(), RehearsalError> {
        let link = ReplicationLink::of(bucket).ok_or(ReplicationRefusal::NotReplicated)?;
        Era::of(bucket).next(link.odd).ok_or(ReplicationRefusal::NoEraLeft)?;
        let shards = async {
            let read = async {
                self.router().records(bucket, None, 1).await?;
                self.exceeded_quota(bucket).await
            };
            match timeout(CONTACT_TIMEOUT, Box::pin(read)).await {
                Ok(Ok(exceeded)) => exceeded.map_or(Ok(()), Err),
                Ok(Err(error)) => Err(RehearsalError::Shards(error.to_string())),
                Err(_) => Err(RehearsalError::Shards("a read timed out".to_owned())),
            }
        };
        match try_join3(shards, self.try_default_encryption(bucket), self.call_back(bucket, &link)).await? {
            (_, true, false) => Err(RehearsalError::NotConfidential(link.other.remote)),
            _ => Ok(()),
        }
    }

    /// A standby's quota rests, so it can hold more. A bucket that is merely full may be just as full at the primary.
    async fn exceeded_quota(&self, bucket: &Bucket) -> Result<Option<RehearsalError>, RouteError> {
        // An operator may have raised it a moment ago.
        let Some(quota) = self.same_bucket_now(bucket).await?.configuration.quota else { return Ok(None) };
        let (used, limit) = (self.router().usage(bucket).await?.weight(), quota.whole());
        let limits = [(used.bytes, limit.bytes, "bytes"), (used.objects, limit.objects, "objects and versions")];
        let exceeded = limits.into_iter().find(|(used, limit, _)| used > limit);
        Ok(exceeded.map(|(used, limit, unit)| RehearsalError::Quota { used, limit, unit }))
    }

    /// Calls the primary as its successor would. Returns whether the connection is confidential.
    async fn call_back(&self, bucket: &Bucket, link: &ReplicationLink) -> Result<bool, RehearsalError> {
        let call = async {
            // The promotion will not use the credentials that an operator has replaced a moment ago.
            if let Some(remotes) = &self.stores.remotes {
                remotes.confirm().await;
            }
            let partner = self.partner(bucket, &link.other).await?;
            done(partner.call(PartnerCall::CheckAccess).await?).map(|()| partner.is_confidential())
        };
        contact(call).await.map_err(|error| {
            // The text is read at the site that was called, where "the other site" would mean the opposite.
            let cause = match error {
                ControlError::OtherSide(cause) => match *cause {
                    ReplicationError::Partner(PartnerRefusal::Denied) => {
                        "the remote's access key is not a key of this site with s3:ReplicateObject on the bucket"
                            .to_owned()
                    }
                    ReplicationError::Partner(PartnerRefusal::NotPaired | PartnerRefusal::Site(_)) => {
                        "the remote's endpoint leads to another cluster".to_owned()
                    }
                    ReplicationError::Partner(refusal) => refusal.to_string(),
                    cause => cause.to_string(),
                },
                error => error.to_string(),
            };
            RehearsalError::Callback { remote: link.other.remote.clone(), cause }
        })
    }

    /// Wraps a data key as a write without encryption headers would. Returns whether the bucket encrypts by default.
    pub(in crate::replication) async fn try_default_encryption(&self, bucket: &Bucket) -> Result<bool, RehearsalError> {
        let key = self.stores.local.new_key(bucket, RequestedEncryption::BucketDefault, KeyUser::Cluster).await;
        key.map(|key| key.is_some())
            .map_err(|error| RehearsalError::Encryption(error.message().unwrap_or(error.code().as_str()).to_owned()))
    }
}
