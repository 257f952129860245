//! Starts the rounds. Every gateway with LDAP settings tries, and the one that stores the new start runs the round.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway_iam::ldap::{self, LdapRound};

use super::LdapService;
use super::admission::IdentityView;
use super::round::RoundError;

/// The delay after the root group could not be reached.
const RETRY_DELAY: Duration = Duration::from_secs(1);

struct Synchronizer(Arc<LdapService>);

impl LdapService {
    /// The worker that keeps directory users up to date.
    pub fn worker(self: Arc<Self>) -> impl Worker {
        Synchronizer(self)
    }

    /// The time until the next round. A start in the future counts like one in the past, so that one wrong clock cannot
    /// suspend the rounds.
    fn remaining(&self, view: &IdentityView) -> Duration {
        let age_ms = ldap::round(&view.now).map_or(u64::MAX, |round| round.started_ms.abs_diff(view.now_ms));
        Duration::from_millis(self.interval_ms().saturating_sub(age_ms))
    }

    /// Whether a round is due, and this gateway has got it.
    async fn take_turn(&self) -> Result<bool, RoundError> {
        let claim = |view: &IdentityView| {
            let round = LdapRound { started_ms: view.now_ms, ..ldap::round(&view.now).unwrap_or_default() };
            let change = ldap::set_round(&view.now, &round).filter(|_| self.remaining(view).is_zero());
            let is_ours = change.is_some();
            (Vec::from_iter(change), is_ours)
        };
        Ok(self.remaining(&self.view().await?).is_zero() && self.change(claim).await?)
    }
}

impl Worker for Synchronizer {
    const NAME: &'static str = "ldap";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(self.0.config().sync_interval)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let service = &self.0;
        let problem = match service.take_turn().await {
            Ok(true) => {
                service.synchronize(false).await.map_or_else(|error| Some(error.to_string()), |it| it.problem())
            }
            Ok(false) => None,
            // This is usual while the cluster starts, and the worker `identities` reports it.
            Err(error) => {
                tracing::debug!(%error, "failed to start a round of LDAP synchronization; will retry");
                return Next::After(RETRY_DELAY);
            }
        };
        if let Some(error) = problem {
            tracing::warn!(
                error,
                "LDAP synchronization failed; unconfirmed users keep their access until ldap-stale-max"
            );
            activity.failed(error);
        }
        Next::After(service.remaining(&service.cached_view()))
    }
}
