//! The state of a site and the lag of its buckets. It takes one query for each shard, and none to the other site.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::ShardFeeds;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::replication::{ProgressSelection, ReplicationBacklog, ReplicationLink, ReplicationProgress};
use holdfast_wire::site::{SiteLink, SiteMember, SiteQuery, SiteReading, UnpairedReason};

/// How long the shards' leaders have to report their backlogs.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteStatus {
    pub link: SiteLink,
    /// See [`SiteLink::lag_ms`].
    pub settings_lag_ms: u64,
    /// The buckets that are replicated with the site.
    pub members: Vec<MemberStatus>,
    pub excluded: Vec<BucketName>,
    /// The buckets that have no copy at the other site although they are not excluded, and the detached ones.
    pub unpaired: Vec<(BucketName, UnpairedReason)>,
    /// The copies of buckets that the primary no longer replicates.
    pub detached: Vec<BucketName>,
    /// What a primary keeps from its standby because of that site's data format.
    pub withheld: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub name: BucketName,
    pub lag_ms: u64,
    /// The standby has every write before this time, in Unix milliseconds; `None` if it has never been complete.
    pub complete_ms: Option<u64>,
    /// `None` if a shard does not respond, or the site does not send.
    pub backlog: Option<ReplicationBacklog>,
    pub error: Option<String>,
}

/// Returns `None` if the cluster is not paired. `now_ms` is in Unix milliseconds.
pub async fn status(router: &Router, now_ms: u64) -> Result<Option<SiteStatus>, RouteError> {
    let Some(link) = router.site().await? else { return Ok(None) };
    let (members, others): (Vec<_>, Vec<_>) =
        router.buckets().await?.into_iter().partition(|bucket| SiteMember::of(bucket).is_some());
    let progress = router.replications(ProgressSelection::All).await?;
    let mut progress: BTreeMap<_, _> = progress.into_iter().map(|progress| (progress.bucket, progress)).collect();
    let backlogs = if link.role.sends() { backlogs(router, &members).await } else { vec![None; members.len()] };
    let member = |(bucket, backlog): (&Bucket, Option<ReplicationBacklog>)| {
        let own = ReplicationLink::of(bucket)?;
        let progress = progress.remove(&bucket.id).unwrap_or_else(|| ReplicationProgress::new(bucket, own.since_ms));
        Some(MemberStatus {
            name: bucket.name.clone(),
            lag_ms: progress.lag_ms(&own, backlog.as_ref(), now_ms),
            complete_ms: progress.complete_until(&own, backlog.as_ref(), now_ms),
            error: backlog.as_ref().and_then(|backlog| backlog.error.clone()).or(progress.error),
            backlog,
        })
    };
    let names = |is_listed: &dyn Fn(&Bucket) -> bool| -> Vec<BucketName> {
        others.iter().filter(|bucket| is_listed(bucket)).map(|bucket| bucket.name.clone()).collect()
    };
    let reason = |bucket: &Bucket| Some((bucket.name.clone(), UnpairedReason::of(&link, bucket)?));
    let mut unpaired: Vec<_> = members.iter().chain(&others).filter_map(reason).collect();
    unpaired.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(Some(SiteStatus {
        settings_lag_ms: link.lag_ms(now_ms),
        members: members.iter().zip(backlogs).filter_map(member).collect(),
        excluded: names(&|bucket| link.scope.excludes(bucket.name.as_str()) && !SiteMember::is_detached(bucket)),
        unpaired,
        detached: names(&SiteMember::is_detached),
        withheld: withheld(router).await?,
        link,
    }))
}

async fn withheld(router: &Router) -> Result<Option<String>, RouteError> {
    if !router.has_site_changes() {
        return Ok(None);
    }

    let SiteReading { settings, progress, .. } = router.read_site(SiteQuery::Link).await?;
    let link = settings.link.as_ref().filter(|link| link.role.sends() && link.adopted.is_some() && !progress.is_paged);
    Ok(link.and_then(|link| link.scope.withheld(&settings.identities)))
}

/// The backlog of each bucket, as [`Router::replication_backlog`] returns it.
pub(super) async fn backlogs(router: &Router, buckets: &[Bucket]) -> Vec<Option<ReplicationBacklog>> {
    backlogs_within(router, buckets, BACKLOG_TIMEOUT).await
}

pub(super) async fn backlogs_within(
    router: &Router,
    buckets: &[Bucket],
    limit: Duration,
) -> Vec<Option<ReplicationBacklog>> {
    let mut by_bucket = BTreeMap::<BucketId, Vec<ShardFeeds>>::new();
    for mut shard in router.feed_statuses(limit).await.into_iter().filter_map(|(_, shard)| shard.ok()) {
        for feed in std::mem::take(&mut shard.feeds) {
            by_bucket.entry(feed.bucket).or_default().push(ShardFeeds { feeds: vec![feed], ..shard.clone() });
        }
    }
    buckets.iter().map(|bucket| ReplicationBacklog::of(bucket, by_bucket.get(&bucket.id)?)).collect()
}
