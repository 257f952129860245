//! Makes a bucket the standby. A primary does so in a planned switch, and a fenced bucket [rejoins](super::rejoin).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{
    DEMOTE_TIMEOUT_MS, Era, ReplicationBacklog, ReplicationChange, ReplicationLink, ReplicationRefusal, SiteId,
    SiteReport, SiteRole,
};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::{ControlError, DivergenceTotals, DivergentVersion, contact, link_of};
use crate::replication::Replicator;

/// A planned switch begins only at a lower lag than this, in milliseconds, so that the pause is short.
const LAG_MAX_MS: u64 = 5000;
/// How often the backlog is read while writes are paused.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
                // After an outage, the circuit breaker would stop the announcement, but not a probe.
                self.probe(&bucket, &link.other).await?;
                // The response fences this bucket if the other site is in a later era.
                let report = self.announce_now(&bucket).await?;
                let (bucket, link) = self.paired_now(name).await?;
                if link.role != SiteRole::Fenced {
                    return self.switch(bucket, link, &report).await.map(Demotion::from);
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

    /// Runs the checks with which a planned switch of a primary begins, and changes nothing at either site.
    pub(crate) async fn check_failover(&self, bucket: &Bucket) -> Result<(), ControlError> {
        let link = link_of(bucket)?;
        if link.role != SiteRole::Primary {
            return Err(ReplicationRefusal::Role(link.role).into());
        }
        let report = self.partner_report(bucket, &link).await?;
        self.check_switch(bucket, &link, &report).await
    }

    /// Checks that the standby follows, could take over, and lacks little.
    pub(crate) async fn check_switch(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        report: &SiteReport,
    ) -> Result<(), ControlError> {
        check_partner(self.site_id(bucket)?, Era::of(bucket), link, report)?;
        self.request_rehearsal(bucket, link).await?;
        let (progress, asked_ms) = (self.progress_now(bucket).await?, self.now_ms());
        let backlog = self.router().replication_backlog(bucket).await;
        Ok(check_backlog(link, backlog.as_ref(), progress.lag_ms(link, backlog.as_ref(), asked_ms))?)
    }

    async fn switch(
        &self,
        mut bucket: Arc<Bucket>,
        mut link: ReplicationLink,
        report: &SiteReport,
    ) -> Result<DemotionOutcome, ControlError> {
        if link.role == SiteRole::Demoting && self.now_ms() >= link.until_ms {
            bucket = self.transition(&bucket, ReplicationChange::CancelDemote { until_ms: link.until_ms }).await?;
            link = link_of(&bucket)?;
        }
        match link.role {
            SiteRole::Primary => self.check_switch(&bucket, &link, report).await?,
            // An earlier attempt is still under way, or its gateway is gone.
            SiteRole::Demoting => {}
            SiteRole::Standby => {
                return self.confirm_role(&bucket.name).await.map(|()| DemotionOutcome::AlreadyStandby);
            }
            role => return Err(ReplicationRefusal::Role(role).into()),
        }
        // Writes must not stay paused because the caller has disconnected.
        let this = self.clone();
        let task = self.stores.local.tasks.spawn(async move { this.pause_and_switch(bucket).await });
        task.await.map_err(|_| ControlError::Interrupted)?
    }

    async fn pause_and_switch(&self, bucket: Arc<Bucket>) -> Result<DemotionOutcome, ControlError> {
        let began_ms = self.now_ms();
        let paused = match SiteRole::of(&bucket) {
            // An empty backlog proves nothing while a shard still takes writes.
            Some(SiteRole::Demoting) => self.confirm_role(&bucket.name).await.map(|()| bucket.clone()),
            _ => self.transition(&bucket, ReplicationChange::BeginDemote).await,
        };
        let result = match paused {
            Ok(paused) => self.hand_over(&paused).await,
            Err(refused @ ControlError::Refused(_)) => return Err(refused),
            // The pause may have begun all the same.
            Err(error) => Err(error),
        };
        if let Err(cause) = result {
            match self.resume_writes(&bucket.name).await {
                // The transition was applied although its response was lost, or a concurrent command has made it.
                Ok(SiteRole::Standby) => {}
                Ok(SiteRole::Primary) if matches!(cause, ControlError::Route(_) | ControlError::OtherSide(_)) => {
                    return Err(SwitchBlocker::Failed(cause.to_string()).into());
                }
                Ok(_) => return Err(cause),
                Err(cancel) => {
                    return Err(ControlError::NotCancelled { cause: Box::new(cause), cancel: Box::new(cancel) });
                }
            }
        }
        let paused_ms = self.now_ms().saturating_sub(began_ms);
        tracing::info!(bucket = %bucket.name, paused_ms, "demoted the bucket; the other site can now be promoted");
        Ok(DemotionOutcome::Switched { paused_ms })
    }

    /// Waits until the standby has everything, and then ends the demotion of the `paused` bucket.
    async fn hand_over(&self, paused: &Bucket) -> Result<(), ControlError> {
        let began = link_of(paused)?;
        let complete_ms = loop {
            let asked_ms = self.now_ms();
            match self.router().replication_backlog(paused).await {
                Some(backlog) if backlog.is_empty() => break asked_ms,
                Some(_) => {}
                None => drop(self.still_paused(paused, &began).await?),
            }
            if self.now_ms() >= began.until_ms {
                return Err(SwitchBlocker::TimedOut.into());
            }
            sleep(POLL_INTERVAL).await;
        };
        // This announcement has the final settings, so a standby that is promoted next cannot lack them.
        let bucket = self.still_paused(paused, &began).await?;
        let report = contact(self.announce(&bucket, Some(complete_ms))).await?;
        check_partner(self.site_id(&bucket)?, Era::of(&bucket), &began, &report)?;
        self.transition(&bucket, ReplicationChange::EndDemote { until_ms: began.until_ms }).await.map(drop)
    }

    /// Reads the bucket again, and checks that the same demotion is under way and that no changes were lost in it.
    async fn still_paused(&self, paused: &Bucket, began: &ReplicationLink) -> Result<Arc<Bucket>, ControlError> {
        let (bucket, link) = self.paired_now(&paused.name).await?;
        match link.role {
            SiteRole::Demoting if link.until_ms != began.until_ms => Err(ReplicationRefusal::DemotionOver.into()),
            SiteRole::Demoting if link.round != began.round || !link.complete => Err(SwitchBlocker::Incomplete.into()),
            SiteRole::Demoting => Ok(bucket),
            SiteRole::Primary => Err(ReplicationRefusal::DemotionOver.into()),
            role => Err(ReplicationRefusal::Role(role).into()),
        }
    }

    /// Cancels the demotion if it is still under way, and returns the resulting role.
    async fn resume_writes(&self, name: &BucketName) -> Result<SiteRole, ControlError> {
        let (bucket, link) = self.paired_now(name).await?;
        if link.role != SiteRole::Demoting {
            return Ok(link.role);
        }
        match self.transition(&bucket, ReplicationChange::CancelDemote { until_ms: link.until_ms }).await {
            Ok(bucket) => Ok(link_of(&bucket)?.role),
            Err(ControlError::Refused(_)) => Ok(self.paired_now(name).await?.1.role),
            Err(error) => Err(error),
        }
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
pub(super) fn check_backlog(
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
