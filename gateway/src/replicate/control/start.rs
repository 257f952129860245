//! Starts replication, and shows what a suspended source would overwrite if it were resumed.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::replication::{ReplicationChange, ReplicationLink, ReplicationRefusal, SiteReport, SiteRole};
use holdfast_wire::request::{ListFrom, ListVersions};
use tokio::time::Instant;

use super::{ControlError, STRONG, contact, link_of};
use crate::replicate::Replicator;
use crate::replicate::rules::ReplicationRules;
use crate::replicate::store::StoreComparison;

/// The number of versions that are listed for one page of overwrites.
const PAGE_RECORDS: u32 = 1000;
/// A page ends early after this long, so that a slow destination does not make the request time out.
const PAGE_DURATION: Duration = Duration::from_secs(3);
/// The number of keys that are compared concurrently.
const CONCURRENCY: usize = 16;

/// One page of the objects at a destination that differ from this bucket's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OverwritePage {
    /// The number of keys that were compared.
    pub compared: u64,
    /// Each key that would be overwritten, and what differs.
    pub keys: Vec<(ObjectKey, &'static str)>,
    /// The key after which the next page starts; `None` on the last page.
    pub next: Option<String>,
}

impl Replicator {
    /// Probes the destination that `document` names, and starts to replicate to it. Without `remote`, exactly one
    /// remote must offer it. Only an operator may `resume` a suspended bucket.
    pub async fn start(
        &self,
        bucket: &Bucket,
        document: String,
        remote: Option<&str>,
        resume: bool,
    ) -> Result<Arc<Bucket>, ControlError> {
        let rules = ReplicationRules::parse(&document).map_err(ControlError::rules)?;
        // A bucket that may not send must not contact the destination either.
        match SiteRole::of(bucket) {
            Some(SiteRole::Suspended) if !resume => return Err(ReplicationRefusal::Suspended.into()),
            Some(role @ (SiteRole::Demoting | SiteRole::Standby | SiteRole::Fenced)) => {
                return Err(ReplicationRefusal::Role(role).into());
            }
            Some(SiteRole::Source | SiteRole::Suspended | SiteRole::Primary) | None => {}
        }
        if RemoteBucket::of(bucket).is_some() {
            return Err(ReplicationRefusal::Elsewhere.into());
        }
        let to = self.find_destination(bucket, rules.destination(), remote).await?;
        let standby = self.probe(bucket, &to).await?;
        let paired = standby.is_some();
        if !paired {
            contact(self.check_store(&to)).await?;
        } else if !rules.takes_everything() {
            return Err(ControlError::FilteredStandby);
        }
        let started = self.transition(bucket, ReplicationChange::Start { to, document, standby, resume }).await?;
        if paired && let Err(error) = self.announce_now(&started).await {
            tracing::warn!(bucket = %bucket.name, %error, "failed to announce the primary to its standby; will retry");
        }
        Ok(started)
    }

    /// Asks a destination for its role. Returns `None` if it is an ordinary bucket or does not exist. `bucket` need not
    /// have been created.
    pub async fn probe(&self, bucket: &Bucket, to: &RemoteBucket) -> Result<Option<SiteReport>, ControlError> {
        contact(async { self.partner(bucket, to).await?.probe().await }).await
    }

    /// Whether starting could overwrite objects: the destination is an ordinary bucket, and neither side is empty.
    pub async fn may_overwrite(&self, bucket: &Bucket, to: &RemoteBucket) -> Result<bool, ControlError> {
        if self.probe(bucket, to).await?.is_some() || contact(self.is_store_empty(to)).await? {
            return Ok(false);
        }
        let first = ListVersions {
            bucket: bucket.id,
            prefix: String::new(),
            delimiter: None,
            after: ListFrom::Start,
            after_version: None,
            limit: 1,
        };
        let page = self.router().list_versions(bucket, STRONG, first).await?;
        Ok(page.more || !page.versions.is_empty())
    }

    async fn find_destination(
        &self,
        bucket: &Bucket,
        name: &str,
        remote: Option<&str>,
    ) -> Result<RemoteBucket, ControlError> {
        let is_chosen = |candidate: &str| remote.is_none_or(|chosen| chosen == candidate);
        // A promoted standby has its partner without an offer.
        let present = ReplicationLink::of(bucket).map(|link| link.other);
        if let Some(present) = present.filter(|other| other.bucket == name && is_chosen(&other.remote)) {
            return Ok(present);
        }
        let mut remotes = self.router().remotes(0).await?.unwrap_or_default();
        remotes.stores.retain(|candidate, _| is_chosen(candidate));
        Ok(remotes.destination(bucket.name.as_str(), name)?)
    }

    /// Compares the keys after `after` with a store destination, and changes nothing.
    pub async fn overwrites(&self, bucket: &Bucket, after: Option<String>) -> Result<OverwritePage, ControlError> {
        let link = link_of(bucket)?;
        if link.role.is_paired() {
            return Err(ReplicationRefusal::Role(link.role).into());
        }
        let rules = ReplicationRules::of(bucket).map_err(ControlError::rules)?;
        let rules = rules.ok_or(ReplicationRefusal::NotReplicated)?;
        let deadline = Instant::now() + PAGE_DURATION;
        // Versions are listed newest first, so the lowest sequence number is behind all versions of a key.
        let listed = self.router().records(bucket, after.map(|key| (key, Seq::default())), PAGE_RECORDS).await?;
        let mut keys: Vec<ObjectKey> = listed.records.into_iter().map(|record| record.key).collect();
        keys.dedup();
        let (total, link, rules) = (keys.len() as u64, &link, &rules);
        let compare = |key: ObjectKey| async move {
            let comparison = self.compare_with_store(bucket, link, rules, &key, false).await;
            (key, comparison)
        };
        let mut comparisons = stream::iter(keys).map(compare).buffered(CONCURRENCY);
        let mut page = OverwritePage::default();
        while let Some((key, comparison)) = comparisons.next().await {
            page.compared += 1;
            page.next = (listed.more || page.compared < total).then(|| key.to_string());
            if let StoreComparison::Differs(_, what) = comparison? {
                page.keys.push((key, what));
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(page)
    }
}
