//! The S3 traffic of all gateways in the last minutes, kept in memory only.
//!
//! Time is cut into slots by the wall clock. At the end of a slot, each gateway sends its counts once to the voters of
//! the root group, which add them up. Releases before protocol version 5 reject both paths.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::histogram::HistogramCounts;

/// The length of a slot in milliseconds.
pub const SLOT_MS: u64 = 10_000;
/// The number of slots that readers show: 15 minutes.
pub const SLOTS_SHOWN: u64 = 90;
/// The number of tenants, and of buckets, that a slot names.
const NAMES_MAX: usize = 50;
/// Transferring this many bytes is about as much load as one request.
const BYTES_PER_REQUEST: u64 = 64 << 10;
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
    pub tenants: NamedCounts,
    pub buckets: NamedCounts,
}

/// The traffic of one tenant or bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    pub requests: u64,
    /// The responses with a status of 4xx.
    pub client_errors: u64,
    /// The responses with a status of 5xx.
    pub server_errors: u64,
    /// The part of `server_errors` that a tenant's share or rates have caused.
    pub throttled: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// A tenant's requests in flight at the end of a slot.
    pub in_flight: u64,
}

pub type NamedCounts = BTreeMap<String, RequestCounts>;

impl RequestCounts {
    /// One figure by which the busiest are chosen.
    pub fn load(&self) -> u64 {
        self.requests + self.in_flight + (self.received_bytes + self.sent_bytes) / BYTES_PER_REQUEST
    }
}

impl AddAssign for RequestCounts {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.client_errors += other.client_errors;
        self.server_errors += other.server_errors;
        self.throttled += other.throttled;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.in_flight += other.in_flight;
    }
}

/// The traffic of one slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficSlot {
    /// The start of the slot in Unix milliseconds, divided by [`SLOT_MS`].
    pub number: u64,
    /// The names of the gateways that the counts include.
    pub gateways: Vec<String>,
    /// Only the busiest tenants and buckets are named.
    pub counts: TrafficCounts,
}

/// The slots that one node has received, each with the time of its first report.
#[derive(Debug, Default)]
pub struct RecentTraffic(BTreeMap<u64, (TrafficSlot, Instant)>);

impl TrafficCounts {
    /// What a gateway's running totals have gained since `earlier`, without tenants and buckets.
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            requests: self.requests.saturating_sub(earlier.requests),
            client_errors: self.client_errors.saturating_sub(earlier.client_errors),
            server_errors: self.server_errors.saturating_sub(earlier.server_errors),
            first_byte: self.first_byte.since(&earlier.first_byte),
            ..Self::default()
        }
    }

    /// Adds the counts of tenants and buckets, and keeps those of the busiest.
    pub fn with_busiest(mut self, tenants: NamedCounts, buckets: NamedCounts) -> Self {
        add_named(&mut self.tenants, tenants);
        add_named(&mut self.buckets, buckets);
        self
    }

    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.client_errors += other.client_errors;
        self.server_errors += other.server_errors;
        self.first_byte.merge(&other.first_byte);
        add_named(&mut self.tenants, other.tenants);
        add_named(&mut self.buckets, other.buckets);
    }
}

fn add_named(sums: &mut NamedCounts, more: NamedCounts) {
    for (name, counts) in more {
        *sums.entry(name).or_default() += counts;
    }
    *sums = busiest(std::mem::take(sums), NAMES_MAX).into_iter().collect();
}

impl RecentTraffic {
    /// Adds the report of one gateway, and drops the slots that have expired.
    pub fn add(&mut self, report: TrafficSlot, now: Instant) {
        self.0.retain(|_, (_, received)| now < *received + SLOT_LIFETIME);

        if let Some((slot, _)) = self.0.get_mut(&report.number) {
            slot.gateways.extend(report.gateways);
            slot.counts.add(report.counts);
        } else if self.0.len() < SLOTS_MAX {
            self.0.insert(report.number, (report, now));
        }
    }

    /// The response of `TRAFFIC_FIND`.
    pub fn slots(&self) -> Vec<&TrafficSlot> {
        self.0.values().map(|(slot, _)| slot).collect()
    }
}

/// The `limit` tenants or buckets with the highest load, the busiest first.
pub fn busiest<Name>(all: impl IntoIterator<Item = (Name, RequestCounts)>, limit: usize) -> Vec<(Name, RequestCounts)> {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, counts)| Reverse(counts.load()));
    all.truncate(limit);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(requests: u64, tenants: &[(&str, u64)]) -> TrafficCounts {
        let of = |requests| RequestCounts { requests, ..RequestCounts::default() };
        let tenants = tenants.iter().map(|(name, requests)| ((*name).to_owned(), of(*requests))).collect();
        TrafficCounts { requests, tenants, ..TrafficCounts::default() }
    }

    fn report(number: u64, counts: TrafficCounts) -> TrafficSlot {
        TrafficSlot { number, gateways: vec!["a".to_owned()], counts }
    }

    #[test]
    fn a_slot_has_the_gain_of_the_totals() {
        assert_eq!(counts(130, &[]).since(&counts(100, &[])), counts(30, &[]));
    }

    #[test]
    fn the_reports_of_a_slot_add_up_until_it_expires() {
        let start = Instant::now();
        let mut recent = RecentTraffic::default();
        recent.add(report(7, counts(3, &[("a", 3)])), start);
        recent.add(report(7, counts(5, &[("a", 1), ("b", 4)])), start);
        let sum =
            TrafficSlot { number: 7, gateways: vec!["a".to_owned(); 2], counts: counts(8, &[("a", 4), ("b", 4)]) };
        assert_eq!(recent.slots(), [&sum]);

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
        assert_eq!(tenants.len(), NAMES_MAX);
        assert_eq!(tenants.values().map(|counts| counts.requests).min(), Some(1950));
    }
}
