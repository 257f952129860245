//! Sends a gateway's traffic to the voters of the root group, and collects their sums.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway::admission::usage::ByName;
use holdfast_gateway::admission::{FairGate, Resource};
use holdfast_gateway::metrics::GatewayMetrics;
use holdfast_replica::protocol::{TRAFFIC_FIND, TRAFFIC_PUBLISH};
use holdfast_wire::encryption::key_report::KeyReport;
use holdfast_wire::id::NodeId;
use holdfast_wire::traffic::{SLOT_MS, TrafficCounts, TrafficSlot};
use tokio::time::Instant;

use super::{Cluster, WATCH_INTERVAL};

const TIMEOUT: Duration = Duration::from_secs(1);
/// How long after the end of a slot its reports have arrived, in milliseconds.
const REPORT_DELAY_MS: u64 = (WATCH_INTERVAL.as_millis() + TIMEOUT.as_millis()) as u64;

/// The worker that reports a gateway's traffic at the end of each slot.
pub struct TrafficReporter {
    cluster: Cluster,
    gateway: String,
    metrics: Arc<GatewayMetrics>,
    gate: Arc<FairGate>,
    /// The number of the running slot.
    slot: u64,
    /// The gateway's totals at its start.
    reported: TrafficCounts,
}

impl TrafficReporter {
    /// `identity` is any of the gateway's key reports.
    pub fn new(cluster: Cluster, identity: &KeyReport, metrics: Arc<GatewayMetrics>, gate: Arc<FairGate>) -> Self {
        let slot = cluster.clock.unix_millis() / SLOT_MS;
        Self { cluster, gateway: gateway_name(identity), metrics, gate, slot, reported: TrafficCounts::default() }
    }

    /// The counts since the last call.
    fn take_counts(&mut self) -> TrafficCounts {
        let ByName { mut tenants, buckets } = self.metrics.usage().take_report();
        for (tenant, requests) in self.gate.holders(Resource::Requests) {
            tenants.entry(tenant.to_string()).or_default().in_flight += requests;
        }

        let totals = self.metrics.traffic();
        let counts = totals.since(&self.reported).with_busiest(tenants, buckets);
        self.reported = totals;
        counts
    }
}

impl Worker for TrafficReporter {
    const NAME: &'static str = "traffic-report";

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let slot = self.cluster.clock.unix_millis() / SLOT_MS;
        if slot == self.slot {
            return Next::Interval;
        }

        let counts = self.take_counts();
        let report = TrafficSlot { number: self.slot, gateways: vec![self.gateway.clone()], counts };
        self.slot = slot;

        // A report is never repeated, because a node could count it twice.
        let cluster = &self.cluster;
        let holders = cluster.traffic_holders();
        let calls = holders.iter().map(|node| cluster.call(*node, TRAFFIC_PUBLISH, &report, TIMEOUT));
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "failed to report this gateway's traffic to a node");
            activity.failed(error);
        }
        Next::Interval
    }
}

/// A gateway's name and S3 address. The address in a key report can be followed by a hash of settings, which may change.
fn gateway_name(report: &KeyReport) -> String {
    format!("{} ({})", report.gateway, report.listen.split(", ").next().unwrap_or_default())
}

/// The traffic of all gateways in the last finished slots.
pub struct RecentSlots {
    pub numbers: Range<u64>,
    /// In order of time. A slot of which no report is known is absent.
    pub slots: Vec<TrafficSlot>,
    /// The number of gateways that have run in the last 30 seconds.
    pub gateways: usize,
    /// Those of them, and of the gateways in earlier slots, that the last slot does not include.
    pub missing_gateways: Vec<String>,
    /// Whether every gateway that runs is known.
    pub gateways_complete: bool,
}

impl RecentSlots {
    /// Of several sums of a slot, the one with the most gateways counts, because a node can miss reports.
    pub fn new(
        numbers: Range<u64>,
        mut slots: Vec<TrafficSlot>,
        running: &[KeyReport],
        gateways_complete: bool,
    ) -> Self {
        slots.retain(|slot| numbers.contains(&slot.number));
        slots.sort_by_key(|slot| (slot.number, Reverse(slot.gateways.len())));
        slots.dedup_by_key(|slot| slot.number);

        let earlier = slots.iter().flat_map(|slot| slot.gateways.iter().cloned());
        let mut missing: BTreeSet<String> = running.iter().map(gateway_name).chain(earlier).collect();
        if let Some(last) = slots.last().filter(|slot| slot.number + 1 == numbers.end) {
            missing.retain(|gateway| !last.gateways.contains(gateway));
        }
        Self { numbers, slots, gateways: running.len(), missing_gateways: Vec::from_iter(missing), gateways_complete }
    }
}

impl Cluster {
    /// The last `count` slots whose reports have arrived, from the voters of the root group that respond.
    pub async fn traffic(&self, count: u64) -> RecentSlots {
        let end = self.clock.unix_millis().saturating_sub(REPORT_DELAY_MS) / SLOT_MS;

        let holders = self.traffic_holders();
        let calls = holders.iter().map(|node| self.call(*node, TRAFFIC_FIND, &(), TIMEOUT));
        let (responses, running) = tokio::join!(join_all(calls), self.gateway_keys());

        let slots = responses.into_iter().flatten().flatten().collect();
        RecentSlots::new(end.saturating_sub(count)..end, slots, &running.reports, running.complete)
    }

    /// The live voters of the root group.
    fn traffic_holders(&self) -> Vec<NodeId> {
        let view = self.router.membership().view();
        let now = Instant::now();

        let (mut voters, _) = self.key_report_holders();
        voters.retain(|node| view.alive(*node, now).is_some());
        voters
    }
}
