//! The planned failover, for a single bucket and for a whole site.
//!
//! ```text
//! primary ── check ── pause ─▶ demoting ── hand over ─▶ standby
//!    ▲                            │
//!    ╰────────── cancel ──────────╯  after a failure, or at the deadline
//! ```
//!
//! A demotion is identified by its deadline. It can be repeated after any failure, also by another gateway.

use std::time::Duration;

use async_trait::async_trait;
use holdfast_wire::replication::{DEMOTE_TIMEOUT_MS, SiteRole};
use tokio::time::timeout;

use super::{DemotionOutcome, SwitchBlocker};
use crate::replication::Replicator;

/// How often the backlog is read while writes are paused.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SwitchState {
    pub role: SiteRole,
    /// The deadline of the latest demotion, in Unix milliseconds.
    pub until_ms: u64,
}

/// A bucket or a site that can hand its role over to its standby.
#[async_trait]
pub(crate) trait Switchable: Clone + Send + Sync + 'static {
    type Error: SwitchError;

    /// Reads the role from the root group.
    async fn role(&self) -> Result<SwitchState, Self::Error>;

    /// Returns a role that every shard has received. An interrupted transition may not have reached all of them.
    async fn confirm(&self) -> Result<SwitchState, Self::Error>;

    /// Fails unless the standby could take over and lacks little. Returns warnings for the operator.
    async fn check(&self) -> Result<Vec<String>, Self::Error>;

    /// Begins a demotion, and returns when no shard takes writes.
    async fn pause(&self) -> Result<SwitchState, Self::Error>;

    /// Waits until the standby has everything, and then ends this demotion. The caller enforces the deadline.
    async fn hand_over(&self, until_ms: u64) -> Result<(), Self::Error>;

    /// Cancels this demotion if it is still under way.
    async fn cancel(&self, until_ms: u64) -> Result<SwitchState, Self::Error>;
}

/// How the failures of a switch are reported.
pub(crate) trait SwitchError: Sized + Send + 'static {
    /// Whether the root group has rejected a transition, which therefore had no effect.
    fn is_refusal(&self) -> bool;

    fn wrong_role(role: SiteRole) -> Self;

    fn blocked(blocker: SwitchBlocker) -> Self;

    /// Adds that writes are taken again.
    fn not_demoted(self) -> Self;

    /// Adds that the attempt to cancel has failed too.
    fn not_cancelled(self, cancel: Self) -> Self;

    fn interrupted() -> Self;
}

impl Replicator {
    /// Makes a primary the standby. Returns the warnings of the check too.
    pub(crate) async fn switch<S: Switchable>(&self, subject: S) -> Result<(DemotionOutcome, Vec<String>), S::Error> {
        let mut state = subject.role().await?;
        if state.role == SiteRole::Demoting && self.now_ms() >= state.until_ms {
            state = subject.cancel(state.until_ms).await?;
        }

        let warnings = match state.role {
            SiteRole::Primary => subject.check().await?,
            // An earlier attempt is still under way, or its gateway is gone.
            SiteRole::Demoting => Vec::new(),
            SiteRole::Standby => {
                subject.confirm().await?;
                return Ok((DemotionOutcome::AlreadyStandby, Vec::new()));
            }
            role => return Err(S::Error::wrong_role(role)),
        };

        // Writes must not stay paused because the caller has disconnected.
        let this = self.clone();
        let task = self.stores.local.tasks.spawn(async move { this.pause_and_switch(&subject, state.role).await });
        let paused_ms = task.await.map_err(|_| S::Error::interrupted())??;
        Ok((DemotionOutcome::Switched { paused_ms }, warnings))
    }

    /// Returns how long writes were paused, in milliseconds.
    async fn pause_and_switch<S: Switchable>(&self, subject: &S, role: SiteRole) -> Result<u64, S::Error> {
        let mut began_ms = self.now_ms();
        // An empty backlog proves nothing while a shard still takes writes.
        let pause = if role == SiteRole::Primary { subject.pause() } else { subject.confirm() };
        let until_ms = match pause.await {
            Ok(paused) => Ok(paused.until_ms),
            Err(error) if error.is_refusal() => return Err(error),
            // The pause may have begun all the same.
            Err(error) => Err(error),
        };

        let result = match until_ms {
            Ok(until_ms) => {
                // The pause may have waited for its moment, while writes were taken.
                began_ms = until_ms.saturating_sub(DEMOTE_TIMEOUT_MS).min(self.now_ms()).max(began_ms);
                let left = Duration::from_millis(until_ms.saturating_sub(self.now_ms()));
                let ended = timeout(left, subject.hand_over(until_ms)).await;
                ended.unwrap_or_else(|_| Err(S::Error::blocked(SwitchBlocker::TimedOut)))
            }
            Err(error) => Err(error),
        };

        if let Err(cause) = result {
            recover(subject, cause).await?;
        }
        Ok(self.now_ms().saturating_sub(began_ms))
    }
}

/// Ends a demotion that has failed with `cause`. It succeeds if the switch has taken place after all.
async fn recover<S: Switchable>(subject: &S, cause: S::Error) -> Result<(), S::Error> {
    let role = match resume_writes(subject).await {
        Ok(role) => role,
        Err(cancel) => return Err(cause.not_cancelled(cancel)),
    };

    match role {
        // The transition was applied although its response was lost, or a concurrent command has made it.
        SiteRole::Standby => subject.confirm().await.map(drop),
        SiteRole::Primary => Err(cause.not_demoted()),
        _ => Err(cause),
    }
}

/// Cancels the demotion if it is still under way, and returns the resulting role.
pub(crate) async fn resume_writes<S: Switchable>(subject: &S) -> Result<SiteRole, S::Error> {
    let state = subject.role().await?;
    if state.role != SiteRole::Demoting {
        return Ok(state.role);
    }

    match subject.cancel(state.until_ms).await {
        Ok(cancelled) => return Ok(cancelled.role),
        Err(error) if !error.is_refusal() => return Err(error),
        Err(_) => {}
    }
    Ok(subject.role().await?.role)
}
