//! The primary's part in the [holds](holdfast_wire::site::SiteLink::held) of its standby: it says which buckets are
//! behind the settings, and when they have caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{ReplicationBacklog, ReplicationLink, ReplicationProgress};
use holdfast_wire::site::{SiteChange, SiteLink, SiteMember, SitePeer};

use super::partner::SitePartner;
use super::protocol::SiteCall;
use super::status::backlogs_within;
use super::{SiteError, SiteReplicator};

/// How long the shards have to report their backlogs. Revocations wait meanwhile.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(500);

impl SiteReplicator {
    /// See [`SiteSnapshot::behind`](holdfast_wire::site::SiteSnapshot::behind). A backlog that is unknown counts.
    pub(super) async fn behind(&self, buckets: &[Bucket]) -> BTreeMap<BucketName, u64> {
        let (now_ms, backlogs) = (self.now_ms(), backlogs_within(self.router(), buckets, BACKLOG_TIMEOUT).await);
        let is_behind = |(bucket, backlog): &(&Bucket, Option<ReplicationBacklog>)| {
            let is_complete = ReplicationLink::of(bucket).is_some_and(|link| link.complete);
            SiteMember::of(bucket).is_some() && !(is_complete && backlog.as_ref().is_some_and(|it| it.is_empty()))
        };
        buckets.iter().zip(backlogs).filter(is_behind).map(|(bucket, _)| (bucket.name.clone(), now_ms)).collect()
    }

    /// Tells the standby which of its held buckets have caught up, and returns the link afterwards.
    pub(super) async fn release(&self, partner: &SitePartner, link: SiteLink) -> Result<SiteLink, SiteError> {
        let Some(SitePeer { cluster, held, .. }) = link.partner_report.clone().filter(|it| !it.held.is_empty()) else {
            return Ok(link);
        };
        let mut buckets = self.router().buckets().await?;
        buckets.retain(|bucket| held.contains_key(&bucket.name) && SiteMember::of(bucket).is_some());
        let (now_ms, backlogs) = (self.now_ms(), backlogs_within(self.router(), &buckets, BACKLOG_TIMEOUT).await);
        let caught_up = |(bucket, backlog): (&Bucket, Option<ReplicationBacklog>)| {
            let own =
                ReplicationLink::of(bucket).filter(|it| it.partner.is_some_and(|copy| copy.cluster == cluster))?;
            let complete_ms =
                ReplicationProgress::new(bucket, now_ms).complete_until(&own, backlog.as_ref(), now_ms)?;
            (complete_ms > held[&bucket.name]).then(|| (bucket.name.clone(), complete_ms))
        };
        let complete_ms: BTreeMap<_, _> = buckets.iter().zip(backlogs).filter_map(caught_up).collect();
        if complete_ms.is_empty() {
            return Ok(link);
        }
        let (report, _) = partner.call(SiteCall::Release(complete_ms)).await?;
        self.transition(SiteChange::Meet { report, offer: None }).await
    }
}
