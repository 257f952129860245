//! Starts replication, and records what an operator has allowed it to overwrite.

use std::sync::Arc;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{ReplicationChange, ReplicationLink, ReplicationRefusal, SiteReport, SiteRole};
use holdfast_wire::request::{ListFrom, ListVersions, RootRefusal};

use super::{ControlError, STRONG, contact};
use crate::replication::Replicator;
use crate::replication::rules::ReplicationRules;

/// How often a consent is saved again because the bucket's job has saved first.
const SAVE_ATTEMPTS: u32 = 10;

impl Replicator {
    /// Probes the destination that `document` names, and starts to replicate to it. Without `remote`, exactly one
    /// remote must offer it. Only an operator who has seen the [preview](Self::overwrites) may `resume`: send from a
    /// suspended bucket, or to a former standby that has versions which this bucket lacks.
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
            return Err(ReplicationRefusal::Remote.into());
        }
        let to = self.find_destination(bucket, rules.destination(), remote).await?;
        let standby = self.probe(bucket, &to).await?;
        let paired = standby.is_some();
        if !paired {
            contact(self.check_store(&to)).await?;
        } else if !rules.takes_everything() {
            return Err(ControlError::FilteredStandby);
        }
        let link = ReplicationLink::of(bucket).filter(|link| link.role.is_paired());
        match (&standby, link) {
            // A rebuilt standby is a gap, and not a new start from which the lag could count.
            (Some(report), Some(link)) if link.other == to && link.partner != Some(report.id) => {
                self.announce_now(bucket).await?;
            }
            (Some(report), None)
                if !resume
                    && report.partner == Some(self.site_id(bucket)?)
                    && report.role == SiteRole::Standby
                    && !Box::pin(self.standby_loses_nothing(bucket, &to)).await? =>
            {
                return Err(ControlError::StandbyMayLose);
            }
            (Some(report), None) if report.partner.is_some() => {
                contact(Box::pin(self.reset_witness(bucket, &to))).await?
            }
            _ => {}
        }
        let started = self.transition(bucket, ReplicationChange::Start { to, document, standby, resume }).await?;
        if paired && let Err(error) = self.announce_now(&started).await {
            tracing::warn!(bucket = %bucket.name, %error, "failed to announce the primary to its standby; will retry");
        }
        Ok(started)
    }

    /// Allows a source to overwrite and delete its destination's objects that were written up to `until_ms`, by the
    /// store's clock. An operator must have seen them [named](Self::overwrites).
    pub async fn allow_overwrites(&self, bucket: &Bucket, until_ms: u64) -> Result<(), ControlError> {
        for _ in 0..SAVE_ATTEMPTS {
            let mut progress = self.progress_now(bucket).await?;
            if SiteRole::of(&*self.same_bucket_now(bucket).await?) != Some(SiteRole::Source) {
                return Ok(());
            }
            progress.vouch_until(until_ms);
            (progress.revision, progress.worker, progress.due_ms) = (progress.revision + 1, None, 0);
            match self.transition(bucket, ReplicationChange::Save(Box::new(progress))).await {
                Ok(_) => return Ok(self.retry_parked(bucket).await?),
                Err(ControlError::Route(RouteError::Root(RootRefusal::Changed))) => {}
                Err(error) => return Err(error),
            }
        }
        Err(ControlError::Interrupted)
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
}
