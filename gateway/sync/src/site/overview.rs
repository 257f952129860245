//! Reads the members that need attention, with their backlogs. From format 5 on, the others cost nothing.
//!
//! ```text
//! root: the members that are not ready ─▶ shards: the feeds with work ─▶ root: all of those ─▶ shards: their backlogs
//! ```
//!
//! A member that is left out was complete before the shards were asked, has begun no round since, and had no work in any
//! shard. So the standby has every write that preceded the overview.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedSelection, ShardFeeds};
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{ProgressSelection, ReplicationBacklog, ReplicationProgress, SiteRole};
use holdfast_wire::site::{SiteLink, SiteMember, SiteReading};

/// How long the shards' leaders have to report their backlogs, unless revocations wait for them.
pub const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct SiteOverview {
    pub link: SiteLink,
    /// The root log index at which it began, unless the settings have changed during it or the format is older than 5.
    pub index: Option<u64>,
    /// The number of all members.
    pub members: u64,
    /// The buckets that are not members, and the selected members, by name.
    pub buckets: Vec<Bucket>,
    pub progress: Vec<ReplicationProgress>,
    pub shards: Vec<ShardFeeds>,
    /// Whether the members that are left out are known to have no backlog.
    pub is_exhaustive: bool,
    /// See [`SiteScope::withheld`](holdfast_wire::site::SiteScope::withheld).
    pub withheld: Option<String>,
}

impl SiteOverview {
    /// Returns `None` if the cluster is not paired. It adds up to `samples` members that need no attention, which stand
    /// for those that are left out. The shards have the time `within` for each response.
    pub async fn read(router: &Router, samples: u32, within: Duration) -> Result<Option<Self>, RouteError> {
        Self::read_with(router, BTreeSet::new(), samples, within).await
    }

    /// Like [`read`](Self::read), and selects the buckets `also` in any case.
    pub(super) async fn read_with(
        router: &Router,
        mut also: BTreeSet<BucketId>,
        samples: u32,
        within: Duration,
    ) -> Result<Option<Self>, RouteError> {
        let Some(before) = router.site().await? else { return Ok(None) };
        if !router.has_site_changes() {
            return Box::pin(Self::read_all(router, before, within)).await.map(Some);
        }

        let first = Box::pin(router.site_overview(&BTreeSet::new(), u64::MAX, 0)).await?;
        also.extend(first.settings.buckets.iter().map(|bucket| bucket.id));
        let mut is_exhaustive = false;
        if before.role.sends() {
            let busy = router.select_feeds(&FeedSelection::Replicating, within).await;
            is_exhaustive = HashRange::covers_all_keys(busy.iter().map(|shard| shard.range).collect());
            also.extend(busy.iter().flat_map(|shard| &shard.feeds).map(|feed| feed.bucket));
        }

        let SiteReading { settings, progress, members, replications, .. } =
            Box::pin(router.site_overview(&also, first.index, samples)).await?;
        let Some(link) = settings.link else { return Ok(None) };
        is_exhaustive &= link.era == before.era;
        // The samples must not look better than the members for which they stand.
        let is_asked = |bucket: &&Bucket| is_exhaustive || SiteMember::of(bucket).is_none();
        let shards = feeds_of(router, settings.buckets.iter().filter(is_asked).collect(), within).await;

        let withholds = link.role.sends() && link.adopted.is_some() && !progress.is_paged;
        Ok(Some(Self {
            index: (link.version() == before.version()).then_some(first.index),
            withheld: if withholds { link.scope.withheld(&settings.identities) } else { None },
            link,
            members,
            buckets: settings.buckets,
            progress: replications,
            shards,
            is_exhaustive,
        }))
    }

    async fn read_all(router: &Router, link: SiteLink, within: Duration) -> Result<Self, RouteError> {
        holdfast_wire::needed_for_protocol!(5);
        let buckets = router.buckets().await?;
        let progress = router.replications(ProgressSelection::All).await?;
        let shards = feeds_of(router, buckets.iter().collect(), within).await;
        let members = buckets.iter().filter_map(SiteMember::of).count() as u64;
        Ok(Self { link, index: None, members, buckets, progress, shards, is_exhaustive: true, withheld: None })
    }

    /// The selected members, each with its backlog unless that is unknown.
    pub fn backlogs(&self) -> Vec<(&Bucket, Option<ReplicationBacklog>)> {
        let feeds = ShardFeeds::by_bucket(&self.shards);
        let members = self.buckets.iter().filter(|bucket| SiteMember::of(bucket).is_some());
        let backlog =
            |bucket: &Bucket| ReplicationBacklog::of(bucket, feeds.get(&bucket.id)?).filter(|_| self.link.role.sends());
        members.map(|bucket| (bucket, backlog(bucket))).collect()
    }
}

/// The reports of the shards that respond, on at least those of `buckets` that have a reader for replication.
pub(super) async fn feeds_of(router: &Router, buckets: Vec<&Bucket>, within: Duration) -> Vec<ShardFeeds> {
    let has_reader = |bucket: &&Bucket| SiteRole::of(bucket).is_some_and(|role| role != SiteRole::Standby);
    let ids: Vec<BucketId> = buckets.into_iter().filter(has_reader).map(|bucket| bucket.id).collect();
    if ids.is_empty() {
        return Vec::new();
    }
    router.feed_statuses(&ids, within).await.into_iter().filter_map(|(_, shard)| shard.ok()).collect()
}
