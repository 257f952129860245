//! Makes a bucket the standby. A primary does so in a planned switch, and a fenced bucket [rejoins](super::rejoin).

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join;
use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{
    DEMOTE_TIMEOUT_MS, Era, ReplicationBacklog, ReplicationChange, ReplicationLink, ReplicationRefusal, SiteId,
    SiteReport, SiteRole,
};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::switch::{POLL_INTERVAL, SwitchError, SwitchState, Switchable, resume_writes};
use super::{ControlError, DivergenceTotals, DivergentVersion, contact, link_of};
use crate::replication::Replicator;

/// A planned switch begins only at a lower lag than this, in milliseconds, so that the pause is short.
const LAG_MAX_MS: u64 = 5000;

/// What to do if a fenced bucket has versions that the new primary lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OnDivergence {
    /// Name them, and leave the bucket fenced.
    Report,
    /// Name them, and let the primary remove them.
    Accept,
    /// Name them, and first copy those that have data to this bucket. Delete markers are only named. Versions that the
    /// primary could not remove because of their retention are moved.
    KeepIn(BucketName),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DemotionOutcome {
    AlreadyStandby,
    /// The other site has everything, and can be promoted.
    Switched {
        paused_ms: u64,
    },
    /// A fenced bucket has become the standby of the other site.
    Rejoined,
    /// The bucket is still fenced, because versions were named and an operator must decide about them.
    Diverged,
}

/// The result of a demotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demotion {
    pub outcome: DemotionOutcome,
    /// The versions in which the sites differ. It is empty if they were [streamed](Replicator::demote_streaming).
    pub named: Vec<DivergentVersion>,
    pub totals: DivergenceTotals,
    /// The number of versions that are in the bucket of [`OnDivergence::KeepIn`], including those of earlier attempts.
    pub kept: u64,
    /// The number of [retained](DivergenceTotals::retained) versions that are now only in that bucket.
    pub moved: u64,
    /// The time up to which both sites were last known to be equal, in Unix milliseconds. Set by a comparison.
    pub complete_ms: Option<u64>,
}

impl From<DemotionOutcome> for Demotion {
    fn from(outcome: DemotionOutcome) -> Self {
        Self { outcome, named: Vec::new(), totals: DivergenceTotals::default(), kept: 0, moved: 0, complete_ms: None }
    }
}

/// The reason why a planned switch did not begin, or was cancelled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchBlocker {
    #[error("the replication role of the other bucket is {0}, not standby")]
    NotStandby(SiteRole),
    #[error("the standby does not follow this bucket: run `holdfast replicate demote` at the other site")]
    NotFollowing,
    #[error("the other site has no credentials for this site: run `holdfast remote add` there")]
    NoCallback,
    /// The standby's text says what has failed in its rehearsal.
    #[error("the other site could not take over, because {0}")]
    NotReady(String),
    #[error("the standby is not complete yet: wait until `holdfast replicate status` shows that the pass has ended")]
    Incomplete,
    #[error("the backlog is unknown, because a shard does not respond")]
    UnknownBacklog,
    #[error("{0} changes are parked: see `holdfast parked BUCKET`")]
    Parked(u64),
    #[error("the lag is {:.1} seconds, and must be below {}", *.0 as f64 / 1000.0, LAG_MAX_MS / 1000)]
    Lag(u64),
    #[error("the backlog was not sent within {} seconds: see `holdfast replicate status`", DEMOTE_TIMEOUT_MS / 1000)]
    TimedOut,
    /// A request has failed.
    #[error("{0}")]
    Failed(String),
}

impl Replicator {
    /// Makes the bucket a standby, and returns all versions that it has named.
    pub async fn demote(&self, name: &BucketName, divergence: OnDivergence) -> Result<Demotion, ControlError> {
        let (sender, mut receiver) = mpsc::channel(1);
        let collect = async {
            let mut named = Vec::new();
            while let Some(version) = receiver.recv().await {
                named.push(version);
            }
            named
        };
        let (demotion, named) = join(self.demote_streaming(name, divergence, sender), collect).await;
        Ok(Demotion { named, ..demotion? })
    }

    /// Like [`demote`](Self::demote), for any number of versions. The bucket stays fenced if `named` is closed before
    /// it has taken all of them.
    pub async fn demote_streaming(
        &self,
        name: &BucketName,
        divergence: OnDivergence,
        named: mpsc::Sender<DivergentVersion>,
    ) -> Result<Demotion, ControlError> {
        let (bucket, link) = self.paired_now(name).await?;
        let fenced = match link.role {
            SiteRole::Standby
                if self.is_orphaned(&bucket, &link).await
                    || Box::pin(self.has_versions_to_move(&bucket, &link, &divergence)).await? =>
            {
                self.transition(&bucket, ReplicationChange::Fence).await?
            }
            SiteRole::Standby => return self.confirm_role(name).await.map(|()| DemotionOutcome::AlreadyStandby.into()),
            SiteRole::Fenced => bucket,
            _ => {
                Box::pin(self.meet_standby(&bucket, &link)).await?;
                let (bucket, link) = self.paired_now(name).await?;
                if link.role != SiteRole::Fenced {
                    let (outcome, _) = Box::pin(self.switch(BucketSwitch { replicator: self.clone(), bucket })).await?;
                    if let DemotionOutcome::Switched { paused_ms } = outcome {
                        log_switch(name, paused_ms);
                    }
                    return Ok(outcome.into());
                }
                bucket
            }
        };
        Box::pin(self.rejoin(fenced, divergence, named)).await
    }

    /// Whether a standby's partner was replaced by another primary, for example after a restore.
    async fn is_orphaned(&self, bucket: &Bucket, link: &ReplicationLink) -> bool {
        let Some(known) = link.partner else { return false };
        let replaces = |report: SiteReport| {
            report.role == SiteRole::Primary && report.id != known && report.partner_name == bucket.name.as_str()
        };
        self.partner_report(bucket, link).await.is_ok_and(replaces)
    }

    /// Announces the bucket, which the response fences if the other site is in a later era. If that fails, a switch
    /// cannot be completed, so writes that an earlier attempt has paused are resumed.
    async fn meet_standby(&self, bucket: &Arc<Bucket>, link: &ReplicationLink) -> Result<(), ControlError> {
        let met = async {
            // After an outage, the circuit breaker would stop the announcement, but not a probe.
            self.probe(bucket, &link.other).await?;
            self.announce_now(bucket).await
        };
        let Err(cause) = met.await else { return Ok(()) };

        if link.role == SiteRole::Demoting {
            let subject = BucketSwitch { replicator: self.clone(), bucket: bucket.clone() };
            if let Err(cancel) = resume_writes(&subject).await {
                return Err(cause.not_cancelled(cancel));
            }
        }
        Err(cause)
    }
}

fn log_switch(bucket: &BucketName, paused_ms: u64) {
    tracing::info!(%bucket, paused_ms, "demoted the bucket; the other site can now be promoted");
}

/// The planned switch of a bucket that is paired on its own.
#[derive(Clone)]
struct BucketSwitch {
    replicator: Replicator,
    /// Only its ID and name are current.
    bucket: Arc<Bucket>,
}

impl BucketSwitch {
    async fn read(&self) -> Result<(Arc<Bucket>, ReplicationLink), ControlError> {
        let (bucket, link) = self.replicator.paired_now(&self.bucket.name).await?;
        if bucket.id == self.bucket.id { Ok((bucket, link)) } else { Err(RouteError::NoSuchBucket.into()) }
    }

    async fn change(&self, change: ReplicationChange) -> Result<SwitchState, ControlError> {
        let bucket = self.replicator.transition(&self.bucket, change).await?;
        let link = link_of(&bucket)?;
        Ok(SwitchState { role: link.role, until_ms: link.until_ms })
    }

    /// Reads the bucket, and checks that this demotion is under way, and that no changes were lost since `round` began.
    async fn still_paused(
        &self,
        until_ms: u64,
        round: Option<u64>,
    ) -> Result<(Arc<Bucket>, ReplicationLink), ControlError> {
        let (bucket, link) = self.read().await?;
        let has_gap = !link.complete || round.is_some_and(|round| round != link.round);
        match link.role {
            SiteRole::Demoting if link.until_ms != until_ms => Err(ReplicationRefusal::DemotionOver.into()),
            SiteRole::Demoting if has_gap => Err(SwitchBlocker::Incomplete.into()),
            SiteRole::Demoting => Ok((bucket, link)),
            SiteRole::Primary => Err(ReplicationRefusal::DemotionOver.into()),
            role => Err(ReplicationRefusal::Role(role).into()),
        }
    }
}

#[async_trait]
impl Switchable for BucketSwitch {
    type Error = ControlError;

    async fn role(&self) -> Result<SwitchState, ControlError> {
        let (_, link) = self.read().await?;
        Ok(SwitchState { role: link.role, until_ms: link.until_ms })
    }

    async fn confirm(&self) -> Result<SwitchState, ControlError> {
        // A role that is read afterwards could be a later one.
        let state = self.role().await?;
        self.replicator.confirm_role(&self.bucket.name).await?;
        Ok(state)
    }

    async fn check(&self) -> Result<Vec<String>, ControlError> {
        let replicator = &self.replicator;
        let (bucket, link) = self.read().await?;
        let report = replicator.partner_report(&bucket, &link).await?;
        check_partner(replicator.site_id(&bucket)?, Era::of(&bucket), &link, &report)?;
        replicator.request_rehearsal(&bucket, &link).await?;

        let progress = replicator.progress_now(&bucket).await?;
        let asked_ms = replicator.now_ms();
        let backlog = replicator.router().replication_backlog(&bucket).await;
        check_backlog(&link, backlog.as_ref(), progress.lag_ms(&link, backlog.as_ref(), asked_ms))?;
        Ok(Vec::new())
    }

    async fn pause(&self) -> Result<SwitchState, ControlError> {
        self.change(ReplicationChange::BeginDemote).await
    }

    async fn hand_over(&self, until_ms: u64) -> Result<(), ControlError> {
        let replicator = &self.replicator;
        let (paused, began) = self.still_paused(until_ms, None).await?;
        let complete_ms = loop {
            let asked_ms = replicator.now_ms();
            match replicator.router().replication_backlog(&paused).await {
                Some(backlog)
                    if backlog.is_empty() && contact(Box::pin(replicator.confirm_standby(&paused, &began))).await? =>
                {
                    break asked_ms;
                }
                Some(_) => {}
                None => drop(self.still_paused(until_ms, Some(began.round)).await?),
            }
            sleep(POLL_INTERVAL).await;
        };

        // This announcement has the final settings, so a standby that is promoted next cannot lack them.
        let (bucket, _) = self.still_paused(until_ms, Some(began.round)).await?;
        let report = contact(replicator.announce(&bucket, Some(complete_ms))).await?;
        check_partner(replicator.site_id(&bucket)?, Era::of(&bucket), &began, &report)?;
        self.change(ReplicationChange::EndDemote { until_ms }).await.map(drop)
    }

    async fn cancel(&self, until_ms: u64) -> Result<SwitchState, ControlError> {
        self.change(ReplicationChange::CancelDemote { until_ms }).await
    }
}

/// Checks that the partner is this bucket's standby, and could send its own writes back.
pub(super) fn check_partner(
    own: SiteId,
    era: Era,
    link: &ReplicationLink,
    report: &SiteReport,
) -> Result<(), SwitchBlocker> {
    if report.role != SiteRole::Standby {
        Err(SwitchBlocker::NotStandby(report.role))
    } else if report.partner != Some(own) || link.partner != Some(report.id) || report.era != era {
        Err(SwitchBlocker::NotFollowing)
    } else if report.calls_with.is_empty() {
        Err(SwitchBlocker::NoCallback)
    } else {
        Ok(())
    }
}

/// Checks that the rest is likely to be sent within a short pause.
pub(crate) fn check_backlog(
    link: &ReplicationLink,
    backlog: Option<&ReplicationBacklog>,
    lag_ms: u64,
) -> Result<(), SwitchBlocker> {
    match backlog {
        _ if !link.complete => Err(SwitchBlocker::Incomplete),
        None => Err(SwitchBlocker::UnknownBacklog),
        Some(backlog) if backlog.gap => Err(SwitchBlocker::Incomplete),
        Some(backlog) if backlog.parked > 0 => Err(SwitchBlocker::Parked(backlog.parked)),
        Some(_) if lag_ms >= LAG_MAX_MS => Err(SwitchBlocker::Lag(lag_ms)),
        Some(_) => Ok(()),
    }
}
