//! The checks with which a planned switch of a primary site begins. They change nothing at either site.
//!
//! The standby [rehearses](super::rehearsal) once and tries the [default keys](super::default_keys). What concerns a
//! single bucket, the primary knows itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter, NAMES_MAX};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{Era, ReplicationBacklog, ReplicationLink, ReplicationProgress, ReplicationRefusal};
use holdfast_wire::site::{SiteLink, SiteMember, UnpairedReason};
use tokio::time::sleep;

use super::protocol::{SiteAnswer, SiteCall};
use super::{BACKLOG_TIMEOUT, SiteError, SiteReplicator};
use crate::replication::control::{SwitchBlocker, check_backlog};

/// How often an obstacle must be found. A bucket that is being created or deleted looks like one for a moment.
const OBSERVATIONS: u32 = 3;
/// It is longer than the site's job takes to notice a change.
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(300);

/// Texts for the primary's operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Readiness {
    /// What prevents a planned switch.
    pub obstacles: Vec<String>,
    /// Faults that a switch does not make worse, and what is unknown.
    pub warnings: Vec<String>,
}

/// Obstacles by the name of what they concern.
type Observation = BTreeMap<String, String>;

impl SiteReplicator {
    pub(super) async fn readiness(&self, link: &SiteLink) -> Result<Readiness, SiteError> {
        let own = self.cluster()?;
        let partner = self.partner_now(&link.remote).await?;
        let obstacles = match partner.call(SiteCall::Rehearse).await? {
            (report, _) if !report.follows(own) => {
                let obstacles = vec![SiteError::not_following(own, &report).to_string()];
                return Ok(Readiness { obstacles, warnings: Vec::new() });
            }
            (_, SiteAnswer::Rehearsed(obstacles)) => obstacles,
            _ => return Err(SiteError::unexpected_response()),
        };

        let mut readiness = Readiness { obstacles, warnings: Vec::new() };
        Box::pin(self.compare_default_keys(&partner, &mut readiness)).await?;
        readiness.obstacles.extend(lasting(|| self.observe_members()).await?);
        Ok(readiness)
    }

    /// Names the buckets and keys that the other site would lack after a switch, although they are not excluded.
    pub(super) async fn left_behind(&self) -> Result<Vec<String>, SiteError> {
        lasting(|| self.observe_unpaired()).await
    }

    /// The members that pass the filter. The records have only the documents that the checks read.
    pub(super) async fn members(&self, filter: BucketFilter) -> Result<Vec<Bucket>, SiteError> {
        let detail = BucketDetail::Only(vec![Document::Encryption, Document::Notification]);
        let mut buckets = self.router().select_buckets(filter, detail).await?;
        buckets.retain(|bucket| SiteMember::of(bucket).is_some());
        Ok(buckets)
    }

    /// Like [`members`](Self::members), for any number of names.
    pub(super) async fn members_named(&self, names: &[BucketName]) -> Result<Vec<Bucket>, SiteError> {
        let mut buckets = Vec::new();
        for batch in names.chunks(NAMES_MAX) {
            let filter = BucketFilter::Named(batch.iter().cloned().collect());
            buckets.extend(self.members(filter).await?);
        }
        Ok(buckets)
    }

    async fn observe_members(&self) -> Result<Observation, SiteError> {
        let now_ms = self.now_ms();
        let overview = self.overview(BACKLOG_TIMEOUT).await?;
        let link = if overview.index.is_some() { overview.link.clone() } else { self.link().await? };

        let mut found = Observation::new();
        if !overview.is_exhaustive {
            found.insert(String::new(), SwitchBlocker::UnknownBacklog.to_string());
        }
        for (bucket, backlog) in overview.backlogs() {
            if let Some(cause) = member_obstacle(&link, bucket, backlog.as_ref(), now_ms) {
                found.insert(bucket.name.to_string(), format!("bucket {}: {cause}", bucket.name));
            }
        }
        Ok(found)
    }

    async fn observe_unpaired(&self) -> Result<Observation, SiteError> {
        let link = self.link().await?;
        let buckets = if self.router().has_site_changes() {
            Box::pin(self.router().site_overview(&BTreeSet::new(), u64::MAX, 0)).await?.settings.buckets
        } else {
            self.router().buckets().await?
        };
        let mut found = Observation::new();
        for bucket in buckets.iter().filter(|bucket| bucket.configuration.relations.site.is_none()) {
            if let Some(reason) = UnpairedReason::of(&link, bucket) {
                let name = &bucket.name;
                let text = format!("bucket {name} is not paired, because {reason} (`site exclude` leaves it here)");
                found.insert(name.to_string(), text);
            }
        }

        // A site that does not respond is an obstacle of its own.
        let Ok(standby) = self.probe().await else { return Ok(found) };
        for name in standby.blocked {
            let text = format!(
                "another bucket has the name {name} at the other site: there, release it with `holdfast replicate stop \
                 {name} --force`, copy what you need, and delete it"
            );
            found.insert(name.to_string(), text);
        }
        for key in standby.skipped_keys {
            let text = format!("the other site lacks the access key {key:?}, because a local key there has its ID");
            found.insert(format!("key {key}"), text);
        }
        Ok(found)
    }
}

/// The obstacles that every one of several observations has found.
async fn lasting<F>(observe: impl Fn() -> F) -> Result<Vec<String>, SiteError>
where
    F: Future<Output = Result<Observation, SiteError>>,
{
    let mut found = Box::pin(observe()).await?;
    for _ in 1..OBSERVATIONS {
        if found.is_empty() {
            break;
        }

        sleep(OBSERVATION_INTERVAL).await;
        let mut again = Box::pin(observe()).await?;
        again.retain(|subject, _| found.contains_key(subject));
        found = again;
    }
    Ok(found.into_values().collect())
}

/// Why a member's copy cannot take over after a short pause. `link` and `backlog` were read after `bucket`.
fn member_obstacle(
    link: &SiteLink,
    bucket: &Bucket,
    backlog: Option<&ReplicationBacklog>,
    now_ms: u64,
) -> Option<String> {
    // The shards may have removed it already. The handover waits for the end of the deletion.
    if bucket.state == BucketState::Deleting {
        return None;
    }
    // Otherwise the settings that create the copy are on their way.
    if link.is_in_sync() && UnpairedReason::of(link, bucket) == Some(UnpairedReason::Unconfirmed) {
        return Some(UnpairedReason::Unconfirmed.to_string());
    }

    let own = ReplicationLink::of(bucket)?;
    if Era::of(bucket).next(!own.odd).is_none() {
        return Some(ReplicationRefusal::NoEraLeft.to_string());
    }
    let lag_ms = ReplicationProgress::new(bucket, now_ms).lag_ms(&own, backlog, now_ms);
    check_backlog(&own, backlog, lag_ms).err().map(|blocker| blocker.to_string())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::future::ready;

    use super::*;

    /// Each text lists the subjects of one observation. Returns the result and the number of unused observations.
    async fn lasting_of(observations: &[&str]) -> (Vec<String>, usize) {
        let left = RefCell::new(observations.iter());
        let observe = || {
            let subjects = left.borrow_mut().next().unwrap().chars();
            ready(Ok(subjects.map(|subject| (subject.to_string(), subject.to_string())).collect()))
        };
        let found = lasting(observe).await.unwrap();
        (found, left.into_inner().len())
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_obstacle_that_persists_counts() {
        assert_eq!(lasting_of(&["ab", "bc", "bd"]).await, (vec!["b".to_owned()], 0));
        assert_eq!(lasting_of(&["a", "b", "a"]).await, (Vec::new(), 1));
        assert_eq!(lasting_of(&["", "a", "a"]).await, (Vec::new(), 2));
    }
}
