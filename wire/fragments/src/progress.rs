//! The rule of progress: work that has begun fails when it stands still, and not because it takes long.
//!
//! Only a request's own steps count as progress. Other work on its disks lengthens the wait by a bounded time, so it
//! cannot keep a lost or stuck request alive.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::service::{Body, Service};
use holdfast_wire::transport::{decode, encode};
use tokio::time::{Instant, sleep, timeout};

use crate::protocol::PROGRESS;

/// The timeout of a request that the rule of progress ends instead.
pub const NO_LIMIT: Duration = Duration::from_secs(24 * 3600);
/// How often waiting work looks at the heartbeats.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How much longer a gateway waits than an upload waits for a follower. Both count from the same step, and the gateway
/// needs the time for one more query to learn that a fallback has begun.
pub const FALLBACK_MARGIN: Duration = Duration::from_secs(8);

/// Replaces [`PROGRESS_TIMEOUT`] while a needed node is down. Late heartbeats end no work.
const DOWN_TIMEOUT: Duration = Duration::from_secs(4);
/// How often one step may have to pass a disk's queue.
const QUEUE_PASSES: u32 = 4;
/// Work that shows no progress for this long has its nodes queried.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a response may still be in transit after its node has finished the work.
const RESPONSE_TRANSIT: Duration = Duration::from_secs(1);

/// How much longer a step may take on disks with this delay.
pub fn queue_time(delay: Duration) -> Duration {
    delay.min(PROGRESS_TIMEOUT) * QUEUE_PASSES
}

/// Decides when one piece of work has stood still for too long. Pure: the time is a parameter.
#[derive(Clone, Copy, Debug)]
pub struct ProgressClock {
    advanced: Instant,
    longest_delay: Duration,
    down_since: Option<Instant>,
}

impl ProgressClock {
    pub fn new(now: Instant) -> Self {
        Self { advanced: now, longest_delay: Duration::ZERO, down_since: None }
    }

    /// Records that the work has made a step.
    pub fn advance(&mut self, at: Instant) {
        self.advanced = self.advanced.max(at);
    }

    /// Records the delay of the needed disks, which is `None` if a needed node is down.
    pub fn observe(&mut self, delay: Option<Duration>, now: Instant) {
        self.longest_delay = self.longest_delay.max(delay.unwrap_or_default());
        self.down_since = delay.is_none().then_some(self.down_since.unwrap_or(now));
    }

    /// When the work fails unless it advances.
    pub fn deadline(&self) -> Instant {
        let while_alive = self.advanced + PROGRESS_TIMEOUT + queue_time(self.longest_delay);
        self.down_since.map_or(while_alive, |since| while_alive.min(since.max(self.advanced) + DOWN_TIMEOUT))
    }
}

/// A node's response to [`PROGRESS`]. The report of several nodes is the greatest of theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProgressReport {
    /// The node has no work for the blob.
    Absent,
    /// The node did not respond.
    Unanswered,
    /// The node has release 0.3.0.
    Unsupported,
    /// The time of the last step.
    Advanced(Instant),
}

impl ProgressReport {
    /// Queries a node. A sender cannot see what happens to the bytes in a socket's buffers, nor the steps of a fallback.
    pub async fn query(node: &dyn Service, blob: BlobId) -> Self {
        holdfast_wire::needed_for_protocol!(5);
        let sent = Instant::now();
        let request = node.exchange(PROGRESS.route, encode(&blob), Body::empty(), REPORT_TIMEOUT);
        let Ok(response) = timeout(REPORT_TIMEOUT, request).await else { return Self::Unanswered };

        match response.and_then(|(head, _)| decode::<Option<Duration>>(&head)) {
            Ok(Some(idle)) => sent.checked_sub(idle).map_or(Self::Unanswered, Self::Advanced),
            Ok(None) => Self::Absent,
            Err(CallError::OlderPeer { .. }) => Self::Unsupported,
            Err(_) => Self::Unanswered,
        }
    }
}

/// Resolves once a piece of work has failed by the rule of progress. `advanced` returns the time of the last step that
/// the caller has seen, `delay` is that of [`ProgressClock::observe`], and `report` queries the nodes.
pub async fn stalled<F: Future<Output = ProgressReport>>(
    advanced: impl Fn() -> Instant,
    delay: impl Fn() -> Option<Duration>,
    report: impl Fn() -> F,
) -> CallError {
    stalled_with_margin(Duration::ZERO, advanced, delay, report).await
}

/// Like [`stalled`], but waits longer by `margin` while no needed node is down.
pub async fn stalled_with_margin<F: Future<Output = ProgressReport>>(
    margin: Duration,
    advanced: impl Fn() -> Instant,
    delay: impl Fn() -> Option<Duration>,
    report: impl Fn() -> F,
) -> CallError {
    let mut queried = Instant::now();
    let mut clock = ProgressClock::new(queried);
    let reason = loop {
        sleep(POLL_INTERVAL).await;
        let now = Instant::now();
        clock.advance(advanced());
        clock.observe(delay(), now);

        if clock.down_since.is_none() && now >= clock.advanced.max(queried) + REPORT_INTERVAL {
            queried = now;
            match Box::pin(report()).await {
                ProgressReport::Advanced(at) => clock.advance(at),
                ProgressReport::Absent => {
                    sleep(RESPONSE_TRANSIT).await;
                    if advanced() < queried {
                        break "the request or its response was lost";
                    }
                }
                ProgressReport::Unanswered | ProgressReport::Unsupported => {}
            }
        }

        if clock.down_since.is_some() && now >= clock.deadline() {
            break "a needed node is down";
        }
        if now >= clock.deadline() + margin {
            break "the upload stalled";
        }
    };
    CallError::Unknown { reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// The seconds after which work fails whose caller sees no step. `delay` takes and returns seconds, and `report`
    /// takes the start.
    async fn lifetime(delay: impl Fn(u64) -> Option<u64>, report: impl Fn(Instant) -> ProgressReport) -> u64 {
        let began = Instant::now();
        stalled(|| began, || delay(began.elapsed().as_secs()).map(Duration::from_secs), || ready(report(began))).await;
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn other_work_lengthens_the_wait_by_a_bounded_time() {
        assert_eq!(lifetime(|_| Some(0), ProgressReport::Advanced).await, 20);
        assert_eq!(lifetime(|_| Some(3), ProgressReport::Advanced).await, 32);
        assert_eq!(lifetime(Some, ProgressReport::Advanced).await, 100, "the delay keeps growing");
    }

    #[tokio::test(start_paused = true)]
    async fn work_lasts_as_long_as_its_nodes_report_steps() {
        let report = |began| ProgressReport::Advanced(Instant::now().min(began + Duration::from_secs(600)));
        assert_eq!(lifetime(|_| Some(0), report).await, 620);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_node_and_a_lost_request_are_noticed_early() {
        assert_eq!(lifetime(|second| (second < 2).then_some(9), ProgressReport::Advanced).await, 6);
        assert_eq!(lifetime(|_| Some(9), |_| ProgressReport::Absent).await, 6);
    }

    #[tokio::test(start_paused = true)]
    async fn late_heartbeats_and_unanswered_queries_prove_nothing() {
        assert_eq!(lifetime(|second| (second % 4 == 1).then_some(0), |_| ProgressReport::Unanswered).await, 20);
    }
}
