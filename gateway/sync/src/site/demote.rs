//! Makes a site the standby. A primary does so in a planned switch, and a fenced site [rejoins](super::rejoin).
//!
//! The pause of a planned switch has no request for a single bucket, so it hardly depends on their number.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join;
use futures::{StreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{ReplicationBacklog, ReplicationLink, SiteRole};
use holdfast_wire::site::{SiteChange, SiteDifference, SiteLink, SiteMember, SiteRefusal, UnpairedReason};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::protocol::{SiteAnswer, SiteCall};
use super::send::Heartbeat;
use super::status::backlogs;
use super::{SiteError, SiteReplicator};
use crate::replication::control::{
    ControlError, Demotion, DemotionOutcome, DivergentVersion, OnDivergence, SwitchBlocker,
};

/// How often the backlogs are read while writes are paused.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of buckets that are checked concurrently.
const CONCURRENCY: usize = 8;

/// The result of a demotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteDemotion {
    pub outcome: DemotionOutcome,
    /// The identities and bucket settings in which a fenced site differs from the new primary.
    pub differences: Vec<SiteDifference>,
    /// The buckets of a fenced site in which versions were named.
    pub buckets: Vec<(BucketName, Demotion)>,
}

impl From<DemotionOutcome> for SiteDemotion {
    fn from(outcome: DemotionOutcome) -> Self {
        Self { outcome, differences: Vec::new(), buckets: Vec::new() }
    }
}

impl SiteReplicator {
    /// Makes the site a standby, and returns all versions that it has named.
    pub async fn demote(&self, divergence: OnDivergence) -> Result<SiteDemotion, SiteError> {
        let (sender, mut receiver) = mpsc::channel(1);
        let collect = async {
            let mut named = BTreeMap::<BucketName, Vec<DivergentVersion>>::new();
            while let Some((bucket, version)) = receiver.recv().await {
                named.entry(bucket).or_default().push(version);
            }
            named
        };
        let (demotion, mut named) = join(self.demote_streaming(divergence, sender), collect).await;
        let mut demotion = demotion?;
        for (name, bucket) in &mut demotion.buckets {
            bucket.named = named.remove(name).unwrap_or_default();
        }
        Ok(demotion)
    }

    /// Like [`demote`](Self::demote), for any number of versions. The site stays fenced if `named` is closed before it
    /// has taken all of them. With [`OnDivergence::KeepIn`] `X`, the versions of the bucket `B` are kept in `X-B`.
    pub async fn demote_streaming(
        &self,
        divergence: OnDivergence,
        named: mpsc::Sender<(BucketName, DivergentVersion)>,
    ) -> Result<SiteDemotion, SiteError> {
        // The response fences a primary if the other site is in a later era.
        let link = match self.exchange_now().await {
            Ok(link) => link,
            Err(error @ (SiteError::Route(_) | SiteError::NotPaired)) => return Err(error),
            // An earlier attempt may have paused writes.
            Err(error) => match self.resume_writes().await? {
                SiteRole::Primary => return Err(SiteError::NotDemoted(vec![error.to_string()])),
                _ => self.link().await?,
            },
        };
        match link.role {
            _ if link.is_waiting() => return Err(SiteRefusal::Waiting.into()),
            SiteRole::Standby if self.is_orphaned(&link).await => drop(self.transition(SiteChange::Fence).await?),
            SiteRole::Standby => {
                return self.transition(SiteChange::Sync).await.map(|_| DemotionOutcome::AlreadyStandby.into());
            }
            SiteRole::Fenced => {}
            _ => return Box::pin(self.switch(link)).await.map(SiteDemotion::from),
        }
        Box::pin(self.rejoin(divergence, named)).await
    }

    /// Whether a standby cannot follow the other site, because that was restored, or promoted by force.
    async fn is_orphaned(&self, link: &SiteLink) -> bool {
        self.probe().await.is_ok_and(|report| {
            report.role == SiteRole::Primary && (Some(report.cluster) != link.partner || report.era > link.era)
        })
    }

    /// Runs the checks with which a planned switch of a primary begins, and changes nothing at either site.
    pub(super) async fn switch_obstacles(&self, link: &SiteLink) -> Result<Vec<String>, SiteError> {
        let mut obstacles = match self.partner_now(&link.remote).await?.call(SiteCall::Rehearse).await? {
            (report, _) if !report.follows(self.cluster()?) => {
                return Ok(vec![SiteError::not_following(self.cluster()?, &report).to_string()]);
            }
            (_, SiteAnswer::Rehearsed(obstacles)) => obstacles,
            _ => return Err(SiteError::unexpected_response()),
        };
        let members = self.members().await?;
        let checks: Vec<_> = members.iter().map(|bucket| self.bucket_obstacle(bucket)).collect();
        let found: Vec<_> = stream::iter(checks).buffered(CONCURRENCY).collect().await;
        obstacles.extend(found.into_iter().flatten());
        Ok(obstacles)
    }

    /// Names the buckets and keys that the other site would lack after a switch, although they are not excluded.
    async fn left_behind(&self) -> Result<Vec<String>, SiteError> {
        let (link, buckets) = (self.link().await?, self.router().buckets().await?);
        // A site that does not respond is an obstacle of its own.
        let (blocked, skipped_keys) = self.probe().await.map(|it| (it.blocked, it.skipped_keys)).unwrap_or_default();
        let unpaired = buckets.iter().filter(|bucket| bucket.configuration.relations.site.is_none());
        let mut found = Vec::new();
        for bucket in unpaired {
            if let Some(reason) = UnpairedReason::of(&link, bucket) {
                found.push(format!(
                    "bucket {} is not paired, because {reason} (`site exclude` leaves it here)",
                    bucket.name
                ));
            }
        }
        for name in blocked {
            found.push(format!(
                "another bucket has the name {name} at the other site: there, release it with `holdfast replicate stop \
                 {name} --force`, copy what you need, and delete it"
            ));
        }
        for key in skipped_keys {
            found.push(format!("the other site lacks the access key {key:?}, because a local key there has its ID"));
        }
        Ok(found)
    }

    async fn bucket_obstacle(&self, bucket: &Bucket) -> Option<String> {
        let cause = match Box::pin(self.replicator.check_failover(bucket)).await.err()? {
            ControlError::NotDemoted(blocker) => blocker.to_string(),
            error => error.to_string(),
        };
        Some(format!("bucket {}: {cause}", bucket.name))
    }

    pub(super) async fn members(&self) -> Result<Vec<Bucket>, SiteError> {
        let mut buckets = self.router().buckets().await?;
        buckets.retain(|bucket| SiteMember::of(bucket).is_some());
        Ok(buckets)
    }

    async fn switch(&self, mut link: SiteLink) -> Result<DemotionOutcome, SiteError> {
        if link.role == SiteRole::Demoting && self.now_ms() >= link.until_ms {
            link = self.transition(SiteChange::CancelDemote { until_ms: link.until_ms }).await?;
        }
        // While it is demoting, an earlier attempt is still under way, or its gateway is gone.
        if link.role == SiteRole::Primary {
            let mut obstacles = self.left_behind().await?;
            let failed = self.switch_obstacles(&link).await.unwrap_or_else(|error| vec![error.to_string()]);
            obstacles.extend(failed);
            if !obstacles.is_empty() {
                return Err(SiteError::NotDemoted(obstacles));
            }
        }
        // Writes must not stay paused because the caller has disconnected.
        let this = self.clone();
        let task = self.replicator.stores().local.tasks.spawn(async move { this.pause_and_switch(link.role).await });
        task.await.map_err(|_| SiteError::Interrupted)?
    }

    async fn pause_and_switch(&self, role: SiteRole) -> Result<DemotionOutcome, SiteError> {
        let began_ms = self.now_ms();
        // An empty backlog proves nothing while a shard still takes writes.
        let pause = if role == SiteRole::Primary { SiteChange::BeginDemote } else { SiteChange::Sync };
        let result = match self.transition(pause).await {
            Ok(paused) => {
                let left = Duration::from_millis(paused.until_ms.saturating_sub(self.now_ms()));
                let timed_out = || Err(SiteError::NotDemoted(vec![SwitchBlocker::TimedOut.to_string()]));
                timeout(left, Box::pin(self.hand_over(paused))).await.unwrap_or_else(|_| timed_out())
            }
            Err(refused @ SiteError::Refused(_)) => return Err(refused),
            // The pause may have begun all the same.
            Err(error) => Err(error),
        };
        if let Err(cause) = result {
            match (self.resume_writes().await, cause) {
                // The transition was applied although its response was lost, or a concurrent command has made it.
                (Ok(SiteRole::Standby), _) => drop(self.transition(SiteChange::Sync).await?),
                (Ok(SiteRole::Primary), cause @ SiteError::NotDemoted(_)) => return Err(cause),
                (Ok(SiteRole::Primary), cause) => return Err(SiteError::NotDemoted(vec![cause.to_string()])),
                (Ok(_), cause) => return Err(cause),
                (Err(cancel), cause) => {
                    return Err(SiteError::NotCancelled { cause: Box::new(cause), cancel: Box::new(cancel) });
                }
            }
        }
        let paused_ms = self.now_ms().saturating_sub(began_ms);
        tracing::info!(paused_ms, "demoted the site; the other site can now be promoted");
        Ok(DemotionOutcome::Switched { paused_ms })
    }

    /// Waits until the standby has the final settings and all objects, and then ends the demotion.
    async fn hand_over(&self, paused: SiteLink) -> Result<(), SiteError> {
        let until_ms = paused.until_ms;
        loop {
            let (read_ms, link) = (self.now_ms(), self.link().await?);
            match link.role {
                SiteRole::Demoting if link.until_ms == until_ms => {}
                SiteRole::Demoting | SiteRole::Primary => return Err(SiteRefusal::DemotionOver.into()),
                role => return Err(SiteRefusal::Role(role).into()),
            }
            if !link.is_in_sync() && !self.exchange(link, read_ms, Heartbeat::Skip).await?.is_in_sync() {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let members = self.members().await?;
            if let Some(bucket) = members.iter().find(|it| ReplicationLink::of(it).is_none_or(|link| !link.complete)) {
                return Err(SiteRefusal::Incomplete(bucket.name.to_string()).into());
            }
            let is_empty = |backlog: &Option<ReplicationBacklog>| backlog.as_ref().is_some_and(|it| it.is_empty());
            if backlogs(self.router(), &members).await.iter().all(is_empty) {
                return self.transition(SiteChange::EndDemote { until_ms }).await.map(drop);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Cancels the demotion if it is still under way, and returns the resulting role.
    async fn resume_writes(&self) -> Result<SiteRole, SiteError> {
        let link = self.link().await?;
        if link.role != SiteRole::Demoting {
            return Ok(link.role);
        }
        match self.transition(SiteChange::CancelDemote { until_ms: link.until_ms }).await {
            Err(SiteError::Refused(_)) => Ok(self.link().await?.role),
            cancelled => Ok(cancelled?.role),
        }
    }
}
