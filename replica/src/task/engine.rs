//! Transfers this node's leaderships while its index engine does not respond, so that other nodes serve the requests.
//! Stops the node if the engine has lost data.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use tokio::time::Instant;

use super::leader_transfer::transfer_all;
use crate::index::engine::{Engine, EngineOutage};
use crate::member::{Member, NodeHealth};
use crate::report::TOLERATED_OUTAGE;

/// Shorter than [`TOLERATED_OUTAGE`], so that an outage is noticed before it counts.
const INTERVAL: Duration = Duration::from_millis(200);
/// The interval during an outage.
const OUTAGE_INTERVAL: Duration = Duration::from_millis(100);
/// The delay between attempts to transfer the leaderships.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Monitors the index engine.
pub struct EngineMonitor {
    member: Arc<Member>,
    health: Arc<NodeHealth>,
    engine: Arc<dyn Engine>,
    /// When the leaderships were last transferred during the current outage.
    transferred: Option<Instant>,
}

impl EngineMonitor {
    pub fn new(member: Arc<Member>, health: Arc<NodeHealth>, engine: Arc<dyn Engine>) -> Self {
        Self { member, health, engine, transferred: None }
    }
}

impl Worker for EngineMonitor {
    const NAME: &'static str = "index-engine";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        match self.engine.current_outage() {
            Some(EngineOutage::Lost(reason)) => {
                self.health.fail(reason);
                Next::Stop
            }
            Some(EngineOutage::Silent { since, reason }) if since >= TOLERATED_OUTAGE => {
                if self.transferred.is_none_or(|last| last.elapsed() >= RETRY_DELAY) {
                    self.transferred = Some(Instant::now());
                    activity.failed(reason);
                    self.health.notify_peers();
                    transfer_all(&self.member, &[]).await;
                }
                Next::After(OUTAGE_INTERVAL)
            }
            outage => {
                if self.transferred.take().is_some() {
                    tracing::info!("the index engine is responding again");
                    self.health.notify_peers();
                }
                match outage {
                    Some(EngineOutage::Silent { since, .. }) => Next::After(TOLERATED_OUTAGE.saturating_sub(since)),
                    _ => Next::Interval,
                }
            }
        }
    }
}
