//! Keeps a process that has just started unready until the next one can safely be stopped. The rules are in `gate.rs`.
//!
//! The gate opens once and stays open. Otherwise one failing group or peer would take every healthy process out of its
//! load balancer.

mod gate;
#[cfg(test)]
mod tests;

use std::time::Duration;

use holdfast_wire::id::GroupId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::announce::Announcer;
use gate::{StartupFacts, StartupGate};

pub use gate::serves_any_group;

/// The interval between evaluations of the gate.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval grows to this while there is no cluster, as during a restore, because every round asks every node.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The reasons are logged after this time, and then at doubling intervals.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// The startup of one process.
pub struct Startup {
    announcer: Announcer,
    node: Option<StartingNode>,
    /// What the process waits for. Empty once the gate is open.
    waiting: watch::Sender<Vec<String>>,
}

/// The node of a starting process.
pub struct StartingNode {
    pub name: String,
    /// Lists the groups that the node leads, or whose current leader has reached this process.
    pub reached: Box<dyn Fn() -> Vec<GroupId> + Send + Sync>,
}

impl Startup {
    pub fn new(announcer: Announcer, node: Option<StartingNode>) -> Self {
        Self { announcer, node, waiting: watch::Sender::new(vec!["contacting the other nodes".to_owned()]) }
    }

    /// Returns a function that describes what the process is waiting for.
    pub fn waiting(&self) -> impl Fn() -> Option<String> + Send + Sync + use<> {
        let waiting = self.waiting.subscribe();
        move || Some(waiting.borrow().join("; ")).filter(|reasons| !reasons.is_empty())
    }

    /// Resolves when the gate is open.
    pub async fn finished(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.waiting.subscribe().wait_for(Vec::is_empty).await;
    }

    /// Announces the process until the gate opens, and then follows the addresses of the other nodes. Never returns.
    pub async fn run(&self) {
        let announcing = async {
            self.pass_gate().await;
            self.announcer.follow().await;
        };
        tokio::join!(announcing, self.announcer.reconnect());
    }

    async fn pass_gate(&self) {
        let mut gate = StartupGate::new(self.node.as_ref().map(|node| node.name.clone()));
        let (began, mut report_after, mut has_hint) = (Instant::now(), REPORT_AFTER, false);
        loop {
            has_hint = has_hint || self.announcer.set_own_hint().await;
            let reports = self.announcer.ask_everyone().await;
            let reached = self.node.as_ref().map(|node| (node.reached)()).unwrap_or_default();
            let now = Instant::now();
            let view = self.announcer.membership.view().report(now);
            let verdict =
                gate.evaluate(&StartupFacts { view: view.as_ref(), reached: &reached, reports: &reports }, now);
            if verdict.waiting.is_empty() {
                if !verdict.waived.is_empty() {
                    let reasons = verdict.waived.join("; ");
                    tracing::warn!(
                        reasons,
                        "reporting ready after a timeout; check the cluster before stopping a node"
                    );
                }
                self.waiting.send_replace(Vec::new());
                return;
            }
            if began.elapsed() >= report_after {
                tracing::warn!(reasons = verdict.waiting.join("; "), "not ready yet; do not stop another node");
                report_after *= 2;
            }
            self.waiting.send_replace(verdict.waiting);
            let waited = if view.is_none() { began.elapsed() } else { Duration::ZERO };
            sleep((waited / 100).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
        }
    }
}
