//! The requests, errors, latency and busiest tenants of all gateways in the last minutes.

use std::collections::BTreeMap;

use holdfast_wire::traffic::{RequestCounts, SLOT_MS, SLOTS_SHOWN, TrafficSlot, busiest};
use schemars::JsonSchema;
use serde::Serialize;

use crate::admin::{Admin, AdminError};
use crate::cluster::traffic::RecentSlots;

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
    /// The known gateways that the last step does not include.
    pub missing_gateways: Vec<String>,
    /// Whether a majority of the root group has listed its gateways. If not, more may be missing.
    pub gateways_complete: bool,
    /// The five tenants with the most requests and traffic in the period, the busiest first.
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
    /// The requests of each of `tenants`. A gateway counts a tenant only in steps in which it is among its 50 busiest.
    pub tenant_requests: Vec<u64>,
}

pub async fn collect(admin: &Admin) -> Result<ClusterTraffic, AdminError> {
    admin.cluster.known_view()?;
    Ok(ClusterTraffic::of(admin.cluster.traffic(SLOTS_SHOWN).await))
}

impl ClusterTraffic {
    fn of(RecentSlots { numbers, slots, gateways, missing_gateways, gateways_complete }: RecentSlots) -> Self {
        let mut totals: BTreeMap<&str, RequestCounts> = BTreeMap::new();
        for (tenant, counts) in slots.iter().flat_map(|slot| &slot.counts.tenants) {
            *totals.entry(tenant.as_str()).or_default() += *counts;
        }
        let tenants: Vec<String> =
            busiest(totals, TENANTS_SHOWN).into_iter().map(|(name, _)| name.to_owned()).collect();

        let samples = slots.iter().map(|slot| TrafficSample::of(slot, &tenants)).collect();
        Self {
            from_ms: numbers.start * SLOT_MS,
            to_ms: numbers.end * SLOT_MS,
            step_ms: SLOT_MS,
            gateways,
            missing_gateways,
            gateways_complete,
            tenants,
            samples,
        }
    }
}

impl TrafficSample {
    fn of(TrafficSlot { number, gateways, counts }: &TrafficSlot, tenants: &[String]) -> Self {
        Self {
            at_ms: number * SLOT_MS,
            gateways: gateways.len() as u32,
            requests: counts.requests,
            client_errors: counts.client_errors,
            server_errors: counts.server_errors,
            p50_us: counts.first_byte.percentile_micros(50),
            p99_us: counts.first_byte.percentile_micros(99),
            tenant_requests: tenants
                .iter()
                .map(|tenant| counts.tenants.get(tenant).map_or(0, |it| it.requests))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::encryption::key_report::KeyReport;
    use holdfast_wire::traffic::TrafficCounts;

    use super::*;

    fn slot(number: u64, gateways: u32, tenants: &[(&str, u64)]) -> TrafficSlot {
        let of = |requests| RequestCounts { requests, ..RequestCounts::default() };
        let counts = TrafficCounts {
            requests: tenants.iter().map(|(_, requests)| requests).sum(),
            tenants: tenants.iter().map(|(name, requests)| ((*name).to_owned(), of(*requests))).collect(),
            ..TrafficCounts::default()
        };
        TrafficSlot { number, gateways: (0..gateways).map(|at| format!("g{at} (:9000)")).collect(), counts }
    }

    #[test]
    fn each_finished_slot_counts_once_with_its_most_complete_sum() {
        let slots = vec![
            slot(998, 1, &[("a", 1)]),
            slot(996, 3, &[("a", 2), ("b", 9)]),
            slot(998, 2, &[("a", 3)]),
            slot(998, 2, &[("a", 3)]),
            slot(999, 1, &[("still arriving", 50)]),
            slot(900, 2, &[("too old", 50)]),
        ];
        let running = ["g0", "older"].map(|name| KeyReport {
            gateway: name.to_owned(),
            listen: ":9000, settings 0a".to_owned(),
            ..KeyReport::default()
        });
        let traffic = ClusterTraffic::of(RecentSlots::new(909..999, slots, &running, true));

        assert_eq!(traffic.missing_gateways, ["g2 (:9000)", "older (:9000)"]);
        assert_eq!((traffic.from_ms, traffic.to_ms), (909 * SLOT_MS, 999 * SLOT_MS));
        assert_eq!(traffic.tenants, ["b", "a"]);
        let samples = traffic.samples.into_iter().map(|it| (it.at_ms / SLOT_MS, it.requests, it.tenant_requests));
        assert_eq!(samples.collect::<Vec<_>>(), [(996, 11, vec![9, 2]), (998, 3, vec![0, 3])]);
    }
}
