//! Sends a gateway's traffic to the voters of the root group, and collects their sums.

use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::NodeId;
use holdfast_wire::traffic::{SLOT_MS, TRAFFIC_FIND, TRAFFIC_PUBLISH, TrafficCounts, TrafficSlot};
use tokio::time::Instant;

use super::{Cluster, WATCH_INTERVAL};

const TIMEOUT: Duration = Duration::from_secs(1);
/// How long after the end of a slot its reports have arrived, in milliseconds.
pub const REPORT_DELAY_MS: u64 = (WATCH_INTERVAL.as_millis() + TIMEOUT.as_millis()) as u64;

/// The worker that reports a gateway's traffic at the end of each slot.
pub struct TrafficReporter<Totals> {
    cluster: Cluster,
    totals: Totals,
    /// The number of the running slot.
    slot: u64,
    /// The totals at its start.
    reported: TrafficCounts,
}

impl<Totals: Fn() -> TrafficCounts> TrafficReporter<Totals> {
    /// `totals` returns the counts since the gateway started.
    pub fn new(cluster: Cluster, totals: Totals) -> Self {
        let slot = cluster.clock.unix_millis() / SLOT_MS;
        Self { cluster, totals, slot, reported: TrafficCounts::default() }
    }
}

impl<Totals: Fn() -> TrafficCounts + Send + 'static> Worker for TrafficReporter<Totals> {
    const NAME: &'static str = "traffic-report";

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let slot = self.cluster.clock.unix_millis() / SLOT_MS;
        if slot == self.slot {
            return Next::Interval;
        }

        let totals = (self.totals)();
        let report = TrafficSlot { number: self.slot, gateways: 1, counts: totals.since(&self.reported) };
        self.slot = slot;
        self.reported = totals;

        // A report is never repeated, because a node could count it twice.
        let cluster = &self.cluster;
        let holders = cluster.traffic_holders();
        let calls = holders.iter().map(|node| cluster.call_node::<_, ()>(*node, TRAFFIC_PUBLISH, &report, TIMEOUT));
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "failed to report this gateway's traffic to a node");
            activity.failed(error);
        }
        Next::Interval
    }
}

impl Cluster {
    /// The slots of all voters of the root group that respond. Each has its own sum of a slot.
    pub async fn traffic(&self) -> Vec<TrafficSlot> {
        let holders = self.traffic_holders();
        let calls = holders.iter().map(|node| self.call_node::<_, Vec<TrafficSlot>>(*node, TRAFFIC_FIND, &(), TIMEOUT));
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    /// The live voters of the root group, except those of release 0.2.0, which report no cluster format.
    fn traffic_holders(&self) -> Vec<NodeId> {
        let view = self.router.membership().view();
        let now = Instant::now();

        let (mut voters, _) = self.key_report_holders();
        voters.retain(|node| view.alive(*node, now).is_some_and(|heartbeat| heartbeat.cluster_format.is_some()));
        voters
    }
}
