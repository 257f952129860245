//! The S3 traffic of all gateways in the last minutes, kept in memory only.
//!
//! Time is cut into slots by the wall clock. At the end of a slot, each gateway sends its counts once to the voters of
//! the root group, which add them up. Releases before protocol version 5 reject both paths.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::histogram::HistogramCounts;

/// The path that takes a [`TrafficSlot`]. The response is empty.
pub const TRAFFIC_PUBLISH: &str = "/traffic/publish";
/// The path that takes `()` and returns a list of [`TrafficSlot`].
pub const TRAFFIC_FIND: &str = "/traffic/find";

/// The length of a slot in milliseconds.
pub const SLOT_MS: u64 = 10_000;
/// The number of slots that readers show: 15 minutes.
pub const SLOTS_SHOWN: u64 = 90;
/// The number of tenants that a slot names.
const TENANTS_MAX: usize = 20;
const SLOT_LIFETIME: Duration = Duration::from_millis((SLOTS_SHOWN + 2) * SLOT_MS);
/// Leaves room for gateways whose clocks are so wrong that they fill slots of their own.
const SLOTS_MAX: usize = 1024;

/// Counts of completed S3 requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficCounts {
    pub requests: u64,
    /// The responses with a status of 4xx.
    pub client_errors: u64,
    /// The responses with a status of 5xx.
    pub server_errors: u64,
    /// The times until the response headers were sent.
    pub first_byte: HistogramCounts,
    /// The requests of each tenant.
    pub tenants: BTreeMap<String, u64>,
}

/// The traffic of one slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficSlot {
    /// The start of the slot in Unix milliseconds, divided by [`SLOT_MS`].
    pub number: u64,
    /// The number of gateways that the counts include.
    pub gateways: u32,
    /// Only the busiest tenants are named.
    pub counts: TrafficCounts,
}

/// The slots that one node has received, each with the time of its first report.
#[derive(Debug, Default)]
pub struct RecentTraffic(BTreeMap<u64, (TrafficSlot, Instant)>);

impl TrafficCounts {
    /// What a gateway's running totals have gained since `earlier`, with only the busiest tenants.
    pub fn since(&self, earlier: &Self) -> Self {
        let gain = |(tenant, total): (&String, &u64)| {
            // A total that has fallen was dropped, and has started again.
            let before = earlier.tenants.get(tenant).filter(|before| *before <= total).unwrap_or(&0);
            (total > before).then(|| (tenant.clone(), total - before))
        };
        Self {
            requests: self.requests.saturating_sub(earlier.requests),
            client_errors: self.client_errors.saturating_sub(earlier.client_errors),
            server_errors: self.server_errors.saturating_sub(earlier.server_errors),
            first_byte: self.first_byte.since(&earlier.first_byte),
            tenants: busiest(self.tenants.iter().filter_map(gain), TENANTS_MAX).into_iter().collect(),
        }
    }

    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.client_errors += other.client_errors;
        self.server_errors += other.server_errors;
        self.first_byte.merge(&other.first_byte);

        let mut tenants = std::mem::take(&mut self.tenants);
        for (tenant, requests) in other.tenants {
            *tenants.entry(tenant).or_default() += requests;
        }
        self.tenants = busiest(tenants, TENANTS_MAX).into_iter().collect();
    }
}

impl RecentTraffic {
    /// Adds the report of one gateway, and drops the slots that have expired.
    pub fn add(&mut self, report: TrafficSlot, now: Instant) {
        self.0.retain(|_, (_, received)| now < *received + SLOT_LIFETIME);

        if let Some((slot, _)) = self.0.get_mut(&report.number) {
            slot.gateways += report.gateways;
            slot.counts.add(report.counts);
        } else if self.0.len() < SLOTS_MAX {
            self.0.insert(report.number, (report, now));
        }
    }

    /// The response of [`TRAFFIC_FIND`].
    pub fn slots(&self) -> Vec<&TrafficSlot> {
        self.0.values().map(|(slot, _)| slot).collect()
    }
}

/// The `limit` tenants with the most requests, the busiest first.
pub fn busiest<Name>(tenants: impl IntoIterator<Item = (Name, u64)>, limit: usize) -> Vec<(Name, u64)> {
    let mut tenants: Vec<(Name, u64)> = tenants.into_iter().collect();
    tenants.sort_by_key(|(_, requests)| Reverse(*requests));
    tenants.truncate(limit);
    tenants
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(requests: u64, tenants: &[(&str, u64)]) -> TrafficCounts {
        let tenants = tenants.iter().map(|(name, requests)| ((*name).to_owned(), *requests)).collect();
        TrafficCounts { requests, tenants, ..TrafficCounts::default() }
    }

    fn report(number: u64, counts: TrafficCounts) -> TrafficSlot {
        TrafficSlot { number, gateways: 1, counts }
    }

    #[test]
    fn a_slot_has_the_gain_of_the_totals() {
        let earlier = counts(100, &[("idle", 50), ("busy", 10), ("restarted", 40)]);
        let later = counts(130, &[("idle", 50), ("busy", 30), ("restarted", 4), ("new", 6)]);
        assert_eq!(later.since(&earlier), counts(30, &[("busy", 20), ("restarted", 4), ("new", 6)]));
    }

    #[test]
    fn the_reports_of_a_slot_add_up_until_it_expires() {
        let start = Instant::now();
        let mut recent = RecentTraffic::default();
        recent.add(report(7, counts(3, &[("a", 3)])), start);
        recent.add(report(7, counts(5, &[("a", 1), ("b", 4)])), start);
        assert_eq!(recent.slots(), [&TrafficSlot { number: 7, gateways: 2, counts: counts(8, &[("a", 4), ("b", 4)]) }]);

        recent.add(report(99, counts(1, &[])), start + SLOT_LIFETIME);
        assert_eq!(recent.slots(), [&report(99, counts(1, &[]))]);
    }

    #[test]
    fn slots_and_tenants_are_bounded() {
        let now = Instant::now();
        let mut recent = RecentTraffic::default();
        for number in 0..2000 {
            recent.add(report(0, counts(number, &[(number.to_string().as_str(), number)])), now);
            recent.add(report(number, counts(0, &[])), now);
        }

        assert_eq!(recent.slots().len(), SLOTS_MAX);
        let tenants = &recent.slots()[0].counts.tenants;
        assert_eq!(tenants.len(), TENANTS_MAX);
        assert_eq!(tenants.values().min(), Some(&1980));
    }
}
