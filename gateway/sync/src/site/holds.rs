//! The primary's part in the [holds](holdfast_wire::site::SiteLink::held) of its standby: it says which buckets are
//! behind the settings, and when they have caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::BucketFilter;
use holdfast_wire::feed::ShardFeeds;
use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::replication::{
    PassCause, ReplicationBacklog, ReplicationChange, ReplicationLink, ReplicationProgress,
};
use holdfast_wire::site::{SiteChange, SiteLink, SiteMember, SitePeer};
use parking_lot::Mutex;

use super::overview::feeds_of;
use super::partner::SitePartner;
use super::protocol::SiteCall;
use super::{SiteError, SiteReplicator};

/// How long the shards have to report their backlogs. Revocations wait meanwhile.
pub(super) const BACKLOG_TIMEOUT: Duration = Duration::from_millis(500);

/// How long the buckets have to compare their histories after an interruption. Revocations wait meanwhile.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of buckets for which requests are under way at the same time.
const REQUESTS_MAX: usize = 32;

impl SiteReplicator {
    /// Records a gap for each copy at the cluster `standby`, which may have lost writes that it had confirmed. The
    /// buckets are then behind until a pass has ended. This precedes the snapshot, whose adoption erases the evidence.
    pub(super) async fn record_gaps(&self, link: &SiteLink, standby: ClusterId) -> Result<(), SiteError> {
        // Nothing is sent in an era before its settings, so the pass that a forced promotion began is still valid.
        let has_sent = link.adopted.is_some_and(|version| version.era == link.era);
        let doubtful_round = |bucket: &Bucket| {
            let own = ReplicationLink::of(bucket)?;
            let is_active_member = bucket.state == BucketState::Active && SiteMember::of(bucket).is_some();
            let is_doubtful = own.role.sends() && own.partner?.cluster == standby && (own.complete || has_sent);
            (is_active_member && is_doubtful).then_some((bucket.id, own.round))
        };
        let buckets = self.router().buckets().await?;
        let rounds: BTreeMap<BucketId, u64> = buckets.iter().filter_map(doubtful_round).collect();

        let mut requests = Vec::new();
        for id in rounds.keys() {
            let pass = ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 };
            requests.push(self.router().change_replication(*id, pass));
        }
        let results: Vec<_> = stream::iter(requests).buffer_unordered(REQUESTS_MAX).collect().await;
        let Some(error) = results.into_iter().find_map(Result::err) else { return Ok(()) };

        // Only the root group has to know, so a shard that is down does not stop revocations.
        let buckets = self.router().buckets().await?;
        let is_missed = buckets.iter().filter_map(doubtful_round).any(|(id, round)| rounds.get(&id) == Some(&round));
        if is_missed { Err(error.into()) } else { Ok(()) }
    }

    /// Records a gap for each copy at the cluster `standby` that has gone back to an older state. Unless the site
    /// [reports](super::report) for them, the buckets would notice that only after a grant has reached the standby.
    /// It skips the members in `compared` and adds those that it has compared. Returns whether none is left.
    pub(super) async fn find_gaps(
        &self,
        standby: ClusterId,
        compared: &Mutex<BTreeSet<BucketId>>,
    ) -> Result<bool, SiteError> {
        let mut buckets = self.router().buckets().await?;
        buckets.retain(|bucket| SiteMember::of(bucket).is_some() && !compared.lock().contains(&bucket.id));
        let mut checks = Vec::new();
        for bucket in &buckets {
            let Some(link) = ReplicationLink::of(bucket) else { continue };
            if link.role.sends() && link.complete && link.partner.is_some_and(|copy| copy.cluster == standby) {
                // The bucket's job repeats a check that fails, and reports its error.
                checks.push(async move {
                    let is_compared = Box::pin(self.replicator.check_history(bucket, &link)).await.is_ok();
                    compared.lock().extend(is_compared.then_some(bucket.id));
                    is_compared
                });
            }
        }

        let all = stream::iter(checks).buffer_unordered(REQUESTS_MAX).collect::<Vec<bool>>();
        let Ok(results) = tokio::time::timeout(HISTORY_TIMEOUT, all).await else {
            tracing::warn!("not all buckets were compared with the standby in time; sending the settings regardless");
            return Ok(false);
        };
        Ok(!results.contains(&false))
    }

    /// See [`SiteSnapshot::behind`](holdfast_wire::site::SiteSnapshot::behind). A backlog that is unknown counts.
    /// So does a copy at another cluster than `standby`, as after a restore. The confirmation begins its pass.
    pub(super) async fn behind(&self, standby: ClusterId) -> Result<BTreeMap<BucketName, u64>, SiteError> {
        let now_ms = self.now_ms();
        let witnessed = self.witnessed().await?;
        let overview = self.overview(BACKLOG_TIMEOUT).await?;
        // The overview leaves out the members whose copies are at the cluster that the link names.
        let is_complete = overview.is_exhaustive && overview.link.partner == Some(standby);
        // A failed comparison must not stop revocations. The next report repeats it.
        if !is_complete || !self.confirm_standby(&overview.link, witnessed, BACKLOG_TIMEOUT).await.unwrap_or(false) {
            let members = self.members(BucketFilter::Related).await?;
            return Ok(members.into_iter().map(|bucket| (bucket.name, now_ms)).collect());
        }

        let is_behind = |(bucket, backlog): &(&Bucket, Option<ReplicationBacklog>)| {
            let is_complete = ReplicationLink::of(bucket)
                .is_some_and(|link| link.complete && link.partner.is_none_or(|copy| copy.cluster == standby));
            !(is_complete && backlog.as_ref().is_some_and(|it| it.is_empty()))
        };
        let behind = overview.backlogs().into_iter().filter(is_behind).map(|(bucket, _)| &bucket.name);
        // What this site withholds since its promotion, its standby must withhold too.
        Ok(behind.chain(overview.link.held.keys()).map(|name| (name.clone(), now_ms)).collect())
    }

    /// Tells the standby which of its held buckets have caught up, and returns the link afterwards.
    pub(super) async fn release(&self, partner: &SitePartner, link: SiteLink) -> Result<SiteLink, SiteError> {
        let Some(SitePeer { cluster, held, .. }) = link.partner_report.clone().filter(|it| !it.held.is_empty()) else {
            return Ok(link);
        };
        let witnessed = self.witnessed().await?;
        let mut buckets = self.members_named(&Vec::from_iter(held.keys().cloned())).await?;
        buckets.retain(|bucket| !link.may_be_held(bucket));

        let now_ms = self.now_ms();
        let feeds = ShardFeeds::by_bucket(&feeds_of(self.router(), buckets.iter().collect(), BACKLOG_TIMEOUT).await);
        let backlogs = buckets.iter().map(|bucket| ReplicationBacklog::of(bucket, feeds.get(&bucket.id)?));
        let caught_up = |(bucket, backlog): (&Bucket, Option<ReplicationBacklog>)| {
            let own =
                ReplicationLink::of(bucket).filter(|it| it.partner.is_some_and(|copy| copy.cluster == cluster))?;
            let complete_ms =
                ReplicationProgress::new(bucket, now_ms).complete_until(&own, backlog.as_ref(), now_ms)?;
            (complete_ms > held[&bucket.name]).then(|| (bucket.name.clone(), complete_ms))
        };
        let complete_ms: BTreeMap<_, _> = buckets.iter().zip(backlogs).filter_map(caught_up).collect();
        if complete_ms.is_empty() || !self.confirm_standby(&link, witnessed, BACKLOG_TIMEOUT).await? {
            return Ok(link);
        }

        // The response names the next holds. They wait for the next exchange, so that revocations come first.
        let (report, _) = partner.call(SiteCall::Release(complete_ms)).await?;
        self.transition(SiteChange::Meet { report, offer: None }).await
    }
}
