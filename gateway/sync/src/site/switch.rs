//! A site's part in the [planned failover](crate::replication::control::switch). It makes no request to the other site
//! for a single bucket.

use std::time::Duration;

use async_trait::async_trait;
use holdfast_wire::replication::{ReplicationBacklog, ReplicationLink, SiteRole};
use holdfast_wire::site::{SiteChange, SiteLink, SiteRefusal};
use tokio::time::{Instant, sleep};

use super::send::Heartbeat;
use super::{BACKLOG_TIMEOUT, SiteError, SiteReplicator};
use crate::replication::control::switch::{POLL_INTERVAL, SwitchError, SwitchState, Switchable};

/// How long a cluster that is not finalized waits for a moment at which no bucket is being created or deleted. Its root
/// group refuses to pause writes at any other.
const QUIET_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Clone)]
pub(super) struct SiteSwitch(pub SiteReplicator);

impl SiteSwitch {
    async fn change(&self, change: SiteChange) -> Result<SwitchState, SiteError> {
        Ok(state_of(&self.0.transition(change).await?))
    }

    /// Sends the settings unless the standby has them, and returns whether it has. `link` was read after `read_ms`.
    async fn send_settings(&self, link: SiteLink, read_ms: u64) -> Result<bool, SiteError> {
        Ok(link.is_in_sync() || Box::pin(self.0.exchange(link, read_ms, Heartbeat::Skip)).await?.is_in_sync())
    }

    /// Ends the demotion if the standby has the final settings and all objects, and returns whether it has ended.
    async fn try_to_end(&self, until_ms: u64) -> Result<bool, SiteError> {
        let site = &self.0;
        let read_ms = site.now_ms();
        let link = site.link().await?;
        match link.role {
            SiteRole::Demoting if link.until_ms == until_ms => {}
            SiteRole::Demoting | SiteRole::Primary => return Err(SiteRefusal::DemotionOver.into()),
            role => return Err(SiteRefusal::Role(role).into()),
        }
        if !self.send_settings(link, read_ms).await? {
            return Ok(false);
        }

        let witnessed = site.witnessed().await?;
        // This omits the buckets that are still being created. No client could write to them before the pause.
        let overview = site.overview(BACKLOG_TIMEOUT).await?;
        let members = overview.backlogs();
        if let Some((bucket, _)) =
            members.iter().find(|(it, _)| ReplicationLink::of(it).is_none_or(|link| !link.complete))
        {
            return Err(SiteRefusal::Incomplete(bucket.name.to_string()).into());
        }
        let is_drained = members.iter().all(|(_, backlog)| backlog.as_ref().is_some_and(ReplicationBacklog::is_empty));
        if !overview.is_exhaustive
            || !is_drained
            || !site.confirm_standby(&overview.link, witnessed, BACKLOG_TIMEOUT).await?
        {
            return Ok(false);
        }

        match site.transition(SiteChange::EndDemote { until_ms }).await {
            // A creation or deletion that began before the pause is still under way, or has only just ended.
            Err(SiteError::Refused(SiteRefusal::Busy(_) | SiteRefusal::Unconfirmed)) => Ok(false),
            ended => ended.map(|_| true),
        }
    }
}

#[async_trait]
impl Switchable for SiteSwitch {
    type Error = SiteError;

    async fn role(&self) -> Result<SwitchState, SiteError> {
        Ok(state_of(&self.0.link().await?))
    }

    async fn confirm(&self) -> Result<SwitchState, SiteError> {
        self.change(SiteChange::Sync).await
    }

    async fn check(&self) -> Result<Vec<String>, SiteError> {
        let site = &self.0;
        let link = site.link().await?;
        let mut obstacles = site.left_behind().await?;
        let readiness = match Box::pin(site.readiness(&link)).await {
            Ok(readiness) => readiness,
            Err(error) => {
                obstacles.push(error.to_string());
                return Err(SiteError::NotDemoted(obstacles));
            }
        };
        obstacles.extend(readiness.obstacles);
        if !obstacles.is_empty() {
            return Err(SiteError::NotDemoted(obstacles));
        }

        // The sites may differ on purpose, and an operator can correct their settings after the switch.
        let gateways = Box::pin(site.compare_gateways(&link)).await.map_err(SwitchError::not_demoted)?;
        Ok([gateways.problems, gateways.warnings, readiness.warnings].concat())
    }

    async fn pause(&self) -> Result<SwitchState, SiteError> {
        let deadline = Instant::now() + QUIET_TIMEOUT;
        loop {
            match self.change(SiteChange::BeginDemote).await {
                Err(SiteError::Refused(SiteRefusal::Busy(_) | SiteRefusal::Incomplete(_)))
                    if Instant::now() < deadline => {}
                result => return result,
            }

            sleep(POLL_INTERVAL).await;
            let read_ms = self.0.now_ms();
            let link = self.0.link().await?;
            self.send_settings(link, read_ms).await?;
        }
    }

    async fn hand_over(&self, until_ms: u64) -> Result<(), SiteError> {
        while !self.try_to_end(until_ms).await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn cancel(&self, until_ms: u64) -> Result<SwitchState, SiteError> {
        self.change(SiteChange::CancelDemote { until_ms }).await
    }
}

fn state_of(link: &SiteLink) -> SwitchState {
    SwitchState { role: link.role, until_ms: link.until_ms }
}
