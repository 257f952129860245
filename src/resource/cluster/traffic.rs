//! The requests, errors, latency and busiest tenants of all gateways in the last minutes.

use std::collections::BTreeMap;

use holdfast_wire::traffic::{SLOT_MS, SLOTS_SHOWN, TrafficSlot, busiest};
use schemars::JsonSchema;
use serde::Serialize;

use crate::admin::{Admin, AdminError};
use crate::cluster::traffic::REPORT_DELAY_MS;

const TENANTS_SHOWN: usize = 5;

/// The S3 traffic of the last 15 minutes.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ClusterTraffic {
    /// The start of the period, in Unix milliseconds.
    pub from_ms: u64,
    /// Its end.
    pub to_ms: u64,
    /// The length of each sample, in milliseconds.
    pub step_ms: u64,
    /// The number of gateways that have run in the last 30 seconds, including those that report no traffic.
    pub gateways: usize,
    /// The five tenants with the most requests in the period, the busiest first.
    pub tenants: Vec<String>,
    /// In order of time. A step for which no gateway's report is known has no sample.
    pub samples: Vec<TrafficSample>,
}

/// The requests that ended within one step.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct TrafficSample {
    /// The start of the step, in Unix milliseconds.
    pub at_ms: u64,
    /// The number of gateways that the sample includes.
    pub gateways: u32,
    pub requests: u64,
    /// The responses with a status of 4xx.
    pub client_errors: u64,
    /// The responses with a status of 5xx.
    pub server_errors: u64,
    /// The median time until the response headers, in microseconds, estimated from a histogram. Null without requests.
    pub p50_us: Option<u64>,
    /// The 99th percentile of that time.
    pub p99_us: Option<u64>,
    /// The requests of each of `tenants`. A gateway counts a tenant only in steps in which it is among its 20 busiest.
    pub tenant_requests: Vec<u64>,
}

pub async fn collect(admin: &Admin) -> Result<ClusterTraffic, AdminError> {
    admin.cluster.known_view()?;

    let now_ms = admin.seams.clock.unix_millis();
    let (slots, gateways) = tokio::join!(admin.cluster.traffic(), admin.cluster.gateway_keys());
    Ok(ClusterTraffic::of(slots, gateways.reports.len(), now_ms))
}

impl ClusterTraffic {
    /// Of several sums of a slot, the one with the most gateways counts, because a node can miss reports.
    fn of(mut slots: Vec<TrafficSlot>, gateways: usize, now_ms: u64) -> Self {
        let end = now_ms.saturating_sub(REPORT_DELAY_MS) / SLOT_MS;
        let shown = end.saturating_sub(SLOTS_SHOWN)..end;
        slots.retain(|slot| shown.contains(&slot.number));
        slots.sort_by_key(|slot| (slot.number, u32::MAX - slot.gateways));
        slots.dedup_by_key(|slot| slot.number);

        let mut totals: BTreeMap<&str, u64> = BTreeMap::new();
        for (tenant, requests) in slots.iter().flat_map(|slot| &slot.counts.tenants) {
            *totals.entry(tenant.as_str()).or_default() += requests;
        }
        let tenants: Vec<String> =
            busiest(totals, TENANTS_SHOWN).into_iter().map(|(name, _)| name.to_owned()).collect();

        let samples = slots.iter().map(|slot| TrafficSample::of(slot, &tenants)).collect();
        Self { from_ms: shown.start * SLOT_MS, to_ms: end * SLOT_MS, step_ms: SLOT_MS, gateways, tenants, samples }
    }
}

impl TrafficSample {
    fn of(TrafficSlot { number, gateways, counts }: &TrafficSlot, tenants: &[String]) -> Self {
        Self {
            at_ms: number * SLOT_MS,
            gateways: *gateways,
            requests: counts.requests,
            client_errors: counts.client_errors,
            server_errors: counts.server_errors,
            p50_us: counts.first_byte.percentile_micros(50),
            p99_us: counts.first_byte.percentile_micros(99),
            tenant_requests: tenants.iter().map(|tenant| counts.tenants.get(tenant).copied().unwrap_or(0)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::traffic::TrafficCounts;

    use super::*;

    fn slot(number: u64, gateways: u32, tenants: &[(&str, u64)]) -> TrafficSlot {
        let counts = TrafficCounts {
            requests: tenants.iter().map(|(_, requests)| requests).sum(),
            tenants: tenants.iter().map(|(name, requests)| ((*name).to_owned(), *requests)).collect(),
            ..TrafficCounts::default()
        };
        TrafficSlot { number, gateways, counts }
    }

    #[test]
    fn each_finished_slot_counts_once_with_its_most_complete_sum() {
        let slots = vec![
            slot(998, 1, &[("a", 1)]),
            slot(996, 2, &[("a", 2), ("b", 9)]),
            slot(998, 2, &[("a", 3)]),
            slot(998, 2, &[("a", 3)]),
            slot(999, 1, &[("still arriving", 50)]),
            slot(900, 2, &[("too old", 50)]),
        ];
        let traffic = ClusterTraffic::of(slots, 2, 1000 * SLOT_MS + 500);

        assert_eq!((traffic.from_ms, traffic.to_ms), (909 * SLOT_MS, 999 * SLOT_MS));
        assert_eq!(traffic.tenants, ["b", "a"]);
        let samples = traffic.samples.into_iter().map(|it| (it.at_ms / SLOT_MS, it.requests, it.tenant_requests));
        assert_eq!(samples.collect::<Vec<_>>(), [(996, 11, vec![9, 2]), (998, 3, vec![0, 3])]);
    }
}
