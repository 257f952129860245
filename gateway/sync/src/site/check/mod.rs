//! Finds out whether a failover would work now, without changing anything at either site.
//!
//! ```text
//! settings   have they arrived, and is every bucket paired or excluded?
//! switch     the checks of `site demote`: both directions of the link, room, default encryption, lag
//! gateways   regions, domains, signature versions, identity providers and background work, beside this site's
//! survey     the standby's nodes, free space and default keys, beside this site's
//! objects    the master keys that the standby's objects need, and a sample that is read at both sites
//! ```
//!
//! A check that could not run is a problem, so "ready" never rests on silence. The exception is what an older release
//! cannot report, which is named as unknown. A fault that both sites share is a warning.

mod job;
mod objects;
mod report;
mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::id::BucketId;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{NAMED_MEMBERS_MAX, SiteLink, SiteRefusal, UnpairedReason};
use tokio::time::{Instant, sleep};

pub use self::job::{SiteCheckJob, is_known_ready};
pub use self::report::{SiteCheckDepth, SiteCheckReport};
pub(super) use self::survey::{SiteSurvey, storage_obstacles};
use super::error::summary;
use super::{BACKLOG_TIMEOUT, SiteError, SiteOverview, SiteReplicator, SiteStatus};

/// How long the settings of this moment may take to arrive. A healthy link needs a fraction of it.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl SiteReplicator {
    /// Fails unless this site is a primary. No other knows what its standby lacks.
    pub async fn checkable_link(&self) -> Result<SiteLink, SiteError> {
        let link = self.link().await?;
        match link.role {
            SiteRole::Primary => Ok(link),
            role => Err(SiteError::NotChecked { role, partner: link.remote }),
        }
    }

    /// Runs a check, and publishes its result like that of a routine check.
    pub async fn check(&self, link: &SiteLink, depth: SiteCheckDepth) -> SiteCheckReport {
        let mut report = self.run_check(link, depth).await;
        // A shallower check may have missed what the routine one has found.
        if (!report.is_ready() || depth.covers(SiteCheckDepth::ROUTINE))
            && let Err(error) = self.publish_check(link, &report).await
        {
            report.warnings.push(format!("the metric does not show this result, because saving it failed: {error}"));
        }
        report
    }

    async fn run_check(&self, link: &SiteLink, depth: SiteCheckDepth) -> SiteCheckReport {
        let mut report = SiteCheckReport { began_ms: self.now_ms(), ..SiteCheckReport::default() };
        if let Err(error) = Box::pin(self.check_into(link, depth, &mut report)).await {
            report.problems.push(format!("the check could not be completed: {error}"));
        }
        report.ended_ms = self.now_ms();
        report
    }

    async fn check_into(
        &self,
        link: &SiteLink,
        depth: SiteCheckDepth,
        report: &mut SiteCheckReport,
    ) -> Result<(), SiteError> {
        let reached = self.probe().await;
        if reached.is_ok() {
            report.problems.extend(self.wait_for_settings(link).await?);
        }
        let (overview, status) = self.observe_with(BTreeSet::new()).await?;
        judge_status(&status, report);
        if let Err(error) = reached {
            report.problems.insert(0, format!("this site cannot reach {}: {error}", link.remote));
            return Ok(());
        }

        let readiness = Box::pin(self.readiness(&status.link)).await?;
        report.problems.extend(readiness.obstacles);
        report.warnings.extend(readiness.warnings);

        let gateways = Box::pin(self.compare_gateways(link)).await?;
        report.problems.extend(gateways.problems);
        report.warnings.extend(gateways.warnings);
        report.has_compared_gateways = gateways.is_complete;

        Box::pin(self.compare_surveys(link, report)).await?;
        Box::pin(self.check_objects(&overview, depth, report)).await
    }

    /// Reads the members that need attention, some that stand for the others, and the buckets `also`.
    async fn observe_with(&self, also: BTreeSet<BucketId>) -> Result<(SiteOverview, SiteStatus), SiteError> {
        let now_ms = self.now_ms();
        let read = SiteOverview::read_with(self.router(), also, NAMED_MEMBERS_MAX as u32, BACKLOG_TIMEOUT);
        let overview = Box::pin(read).await?.ok_or(SiteError::NotPaired)?;
        let status = SiteStatus::of(&overview, now_ms);
        Ok((overview, status))
    }

    /// Returns a problem unless the standby confirms the settings of `link` in time.
    async fn wait_for_settings(&self, link: &SiteLink) -> Result<Option<String>, SiteError> {
        let deadline = Instant::now() + SETTINGS_TIMEOUT;
        loop {
            let now = self.link().await?;
            if now.adopted >= Some(link.version()) {
                return Ok(None);
            }
            if Instant::now() >= deadline {
                let seconds = now.lag_ms(self.now_ms()) / 1000;
                let cause = now.job.error.map(|error| format!(": {error}")).unwrap_or_default();
                return Ok(Some(format!("the standby's identities and settings are {seconds} seconds behind{cause}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Reports what a failover would leave behind.
fn judge_status(status: &SiteStatus, report: &mut SiteCheckReport) {
    report.buckets = status.member_count;
    report.settings_lag_ms = status.settings_lag_ms;
    report.objects_lag_ms = status.members.iter().map(|member| member.lag_ms).max().unwrap_or(0);
    // A new bucket has no copy for a moment. The checks of a switch report one that stays without.
    for (name, reason) in status.unpaired.iter().filter(|(_, reason)| *reason != UnpairedReason::Unconfirmed) {
        // Applications cannot use a detached bucket at this site either.
        let list = if *reason == UnpairedReason::Detached { &mut report.warnings } else { &mut report.problems };
        list.push(format!("bucket {name} is neither paired nor excluded: {reason}"));
    }
    report.problems.extend(status.withheld.clone());
    if !status.link.held.is_empty() {
        report.problems.push(SiteRefusal::Held.to_string());
    }
    if !status.excluded.is_empty() {
        let names: Vec<String> = status.excluded.iter().map(ToString::to_string).collect();
        report.warnings.push(format!("excluded buckets do not fail over: {}", summary(&names)));
    }
    for key in status.link.partner_report.iter().flat_map(|partner| &partner.skipped_keys) {
        report.problems.push(format!("the standby lacks the access key {key}, because a local key has its ID there"));
    }
}
