//! The routine check of a primary site. One gateway runs it, and the root group stores its result for all.

use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::Worker;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::seam::Seams;
use holdfast_wire::site::{SiteChange, SiteCheckState, SiteCheckSummary, SiteLink};

use super::{SiteCheckDepth, SiteCheckReport};
use crate::jobs::{Job, JobRunner, Lease};
use crate::site::{SiteError, SiteReplicator};

/// The time from the end of a check to the next, in milliseconds.
const INTERVAL_MS: u64 = 10 * 60 * 1000;
/// The least such time after a check that has found problems.
const RETRY_MS: u64 = 30 * 1000;
/// That time after a problem that another sample would probably hide, long before the alert has fired.
const HOLD_MS: u64 = 60 * 60 * 1000;
/// A check that began longer ago than this says nothing any more.
const VALID_MS: u64 = 3 * INTERVAL_MS;
/// The running job saves its lease every few seconds, so another save may have to be repeated.
const SAVE_ATTEMPTS: u32 = 3;

/// Whether a recent check has found no problem, and the primary has not lost its standby since.
pub fn is_known_ready(link: &SiteLink, now_ms: u64) -> bool {
    let has_passed = |last: &SiteCheckSummary| last.problems == 0 && now_ms.abs_diff(last.began_ms) <= VALID_MS;
    link.role.sends() && link.job.error.is_none() && link.check.last.as_ref().is_some_and(has_passed)
}

/// The state after a check. A slow one that fails is repeated less often, so that it takes a tenth of the time at most.
fn after(report: &SiteCheckReport, revision: u64) -> SiteCheckState {
    let retry_ms = report.ended_ms.saturating_sub(report.began_ms).saturating_mul(10).clamp(RETRY_MS, INTERVAL_MS);
    let rest_ms = if report.is_chance_find { HOLD_MS } else { retry_ms };
    let due_ms = report.ended_ms + if report.is_ready() { INTERVAL_MS } else { rest_ms };
    SiteCheckState { revision, worker: None, waiting: None, due_ms, last: Some(report.summary()) }
}

impl SiteReplicator {
    /// Stores the result of a check that began with the link `checked`, unless the pair has changed since.
    pub(super) async fn publish_check(&self, checked: &SiteLink, report: &SiteCheckReport) -> Result<(), SiteError> {
        for _ in 0..SAVE_ATTEMPTS {
            let link = self.link().await?;
            if (link.role, link.era, link.partner) != (checked.role, checked.era, checked.partner) {
                break;
            }
            let state = Box::new(after(report, link.check.revision + 1));
            match self.router().change_site(SiteChange::SaveCheck(state)).await {
                Err(RouteError::Root(RootRefusal::Changed)) => {}
                saved => return Ok(saved.map(drop)?),
            }
        }
        Err(RouteError::Root(RootRefusal::Changed).into())
    }
}

/// A gateway's share in the routine check. Cheap to clone.
#[derive(Clone)]
pub struct SiteCheckJob {
    site: SiteReplicator,
}

impl SiteCheckJob {
    pub fn new(site: SiteReplicator) -> Self {
        Self { site }
    }

    /// The worker that runs the check when it is due, unless another gateway does.
    pub fn worker(self, seams: Seams) -> impl Worker {
        JobRunner::new(self, seams)
    }
}

impl Job for SiteCheckJob {
    const KIND: &'static str = "site-check";
    const POLL_INTERVAL: Duration = Duration::from_secs(5);

    type Record = SiteCheckState;
    type Context = SiteLink;
    type Error = RouteError;

    fn name(_: &SiteCheckState) -> String {
        "check".to_owned()
    }

    fn lease(state: &mut SiteCheckState) -> Lease<'_> {
        let SiteCheckState { revision, worker, waiting, .. } = state;
        Lease { revision, worker, waiting }
    }

    fn pending(&self) -> BoxFuture<'_, Result<Vec<SiteCheckState>, RouteError>> {
        Box::pin(async move {
            let (link, now_ms) = (self.site.router().site().await?, self.site.now_ms());
            // A clock that was far ahead must not suspend the checks.
            let is_due = |state: &SiteCheckState| state.due_ms <= now_ms || state.due_ms > now_ms + 2 * HOLD_MS;
            let state = link.filter(|link| link.role == SiteRole::Primary).map(|link| link.check);
            Ok(state.filter(is_due).into_iter().collect())
        })
    }

    fn save<'a>(
        &'a self,
        state: &'a SiteCheckState,
        _: Option<&'a SiteCheckState>,
    ) -> BoxFuture<'a, Result<SiteLink, RouteError>> {
        Box::pin(async move {
            let link = self.site.router().change_site(SiteChange::SaveCheck(Box::new(state.clone()))).await?;
            link.ok_or(RouteError::Root(RootRefusal::Changed))
        })
    }

    fn step(&self, state: SiteCheckState, link: SiteLink) -> BoxFuture<'_, Result<SiteCheckState, RouteError>> {
        Box::pin(async move {
            let report = self.site.run_check(&link, SiteCheckDepth::ROUTINE).await;
            if let Some(first) = report.problems.first() {
                tracing::warn!(
                    problems = report.problems.len(),
                    first,
                    "a failover would not work; run `holdfast site check`"
                );
            }
            Ok(after(&report, state.revision))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(problems: usize, duration_ms: u64) -> SiteCheckReport {
        let problems = vec![String::new(); problems];
        SiteCheckReport { began_ms: VALID_MS, ended_ms: VALID_MS + duration_ms, problems, ..Default::default() }
    }

    #[test]
    fn only_a_recent_check_without_problems_means_ready() {
        let unchecked = SiteLink { role: SiteRole::Primary, ..SiteLink::new(String::new(), String::new(), 0) };
        let checked = |problems| SiteLink { check: after(&report(problems, 0), 1), ..unchecked.clone() };
        assert!(is_known_ready(&checked(0), 2 * VALID_MS));
        assert!(!is_known_ready(&checked(0), 2 * VALID_MS + 1));
        assert!(!is_known_ready(&checked(1), VALID_MS));
        assert!(!is_known_ready(&unchecked, VALID_MS));
        assert!(!is_known_ready(&SiteLink { role: SiteRole::Fenced, ..checked(0) }, VALID_MS));
        let mut cut_off = checked(0);
        cut_off.job.error = Some("connection refused".to_owned());
        assert!(!is_known_ready(&cut_off, VALID_MS));
    }

    #[test]
    fn a_failed_check_is_repeated_sooner_unless_it_is_slow() {
        let rest = |problems, duration_ms| after(&report(problems, duration_ms), 1).due_ms - VALID_MS - duration_ms;
        assert_eq!([rest(0, 5), rest(1, 5), rest(1, 9000), rest(1, VALID_MS)], [600_000, 30_000, 90_000, 600_000]);
    }

    #[test]
    fn a_damaged_object_stays_reported_until_the_alert_has_fired() {
        assert_eq!(after(&SiteCheckReport { is_chance_find: true, ..report(1, 0) }, 1).due_ms, VALID_MS + HOLD_MS);
    }
}
