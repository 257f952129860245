//! The state of a site and the lag of its buckets. It makes no request to the other site.

use std::collections::BTreeMap;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{ReplicationBacklog, ReplicationLink, ReplicationProgress};
use holdfast_wire::site::{NAMED_MEMBERS_MAX, SiteLink, SiteMember, UnpairedReason};

use super::overview::{BACKLOG_TIMEOUT, SiteOverview};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteStatus {
    pub link: SiteLink,
    /// See [`SiteLink::lag_ms`].
    pub settings_lag_ms: u64,
    /// The number of buckets that are replicated with the site.
    pub member_count: u64,
    /// Those of them that need attention, and some that stand for the others.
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
    let overview = Box::pin(SiteOverview::read(router, NAMED_MEMBERS_MAX as u32, BACKLOG_TIMEOUT)).await?;
    Ok(overview.map(|overview| SiteStatus::of(&overview, now_ms)))
}

impl SiteStatus {
    /// `overview` must have begun after `now_ms`.
    pub(super) fn of(overview: &SiteOverview, now_ms: u64) -> Self {
        let link = &overview.link;
        let stored: BTreeMap<_, _> = overview.progress.iter().map(|progress| (progress.bucket, progress)).collect();
        let member = |(bucket, backlog): (&Bucket, Option<ReplicationBacklog>)| {
            let own = ReplicationLink::of(bucket)?;
            let unknown = ReplicationProgress::new(bucket, own.since_ms);
            let progress = stored.get(&bucket.id).copied().unwrap_or(&unknown);
            Some(MemberStatus {
                name: bucket.name.clone(),
                lag_ms: progress.lag_ms(&own, backlog.as_ref(), now_ms),
                complete_ms: progress.complete_until(&own, backlog.as_ref(), now_ms),
                error: backlog.as_ref().and_then(|backlog| backlog.error.clone()).or_else(|| progress.error.clone()),
                backlog,
            })
        };

        let names = |is_listed: &dyn Fn(&Bucket) -> bool| -> Vec<BucketName> {
            let others = overview.buckets.iter().filter(|bucket| SiteMember::of(bucket).is_none());
            others.filter(|bucket| is_listed(bucket)).map(|bucket| bucket.name.clone()).collect()
        };
        let reason = |bucket: &Bucket| Some((bucket.name.clone(), UnpairedReason::of(link, bucket)?));
        Self {
            link: link.clone(),
            settings_lag_ms: link.lag_ms(now_ms),
            member_count: overview.members,
            members: overview.backlogs().into_iter().filter_map(member).collect(),
            excluded: names(&|bucket| link.scope.excludes(bucket.name.as_str()) && !SiteMember::is_detached(bucket)),
            unpaired: overview.buckets.iter().filter_map(reason).collect(),
            detached: names(&SiteMember::is_detached),
            withheld: overview.withheld.clone(),
        }
    }
}
