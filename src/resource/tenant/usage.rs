//! The stored bytes of tenants and buckets, with their traffic at all gateways in the last minute.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::identity::Identities;
use holdfast_wire::traffic::{NamedCounts, RequestCounts, SLOT_MS, TrafficSlot};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::command::table::table;
use crate::resource::bucket::quota::{self, UsageView};

/// The traffic of this many slots is shown.
const SLOTS_SUMMED: u64 = 60_000 / SLOT_MS;
/// The most buckets that a report names. `GET /v1/usage` has the stored bytes of all.
const BUCKETS_MAX: usize = 1000;
const MIB: f64 = (1 << 20) as f64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Grouping {
    Tenant,
    Bucket,
}

/// What the buckets of a tenant hold, or one bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub buckets: u64,
    pub objects: u64,
    /// As a quota counts them.
    pub bytes: u64,
}

/// The usage of all tenants, or of up to 1,000 buckets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageReport {
    /// The busiest first, and then the largest.
    pub usage: Vec<UsageRow>,
    /// The number of buckets that would follow.
    pub omitted_buckets: u64,
    /// The known gateways whose traffic of the last ten seconds is not included.
    pub missing_gateways: Vec<String>,
    /// Whether a majority of the root group has listed its gateways. If not, more may be missing.
    pub gateways_complete: bool,
}

/// The usage of a tenant or a bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageRow {
    pub name: String,
    /// The tenant itself, or that of the bucket's owner.
    pub tenant: String,
    pub buckets: u64,
    pub objects: u64,
    /// The stored bytes, as a quota counts them.
    pub bytes: u64,
    /// A tenant's requests in flight at the last report. Null for a bucket, and if `traffic` is null.
    pub in_flight: Option<u64>,
    /// Null unless it has been among the 50 busiest. A tenant has the traffic of its callers, in any bucket.
    pub traffic: Option<TrafficRates>,
}

/// The averages of the last minute.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficRates {
    pub requests_per_second: f64,
    /// The responses with a status of 4xx.
    pub client_errors_per_second: f64,
    /// The responses with a status of 5xx.
    pub server_errors_per_second: f64,
    /// The part of the 5xx that a tenant's share or rates have caused.
    pub throttled_per_second: f64,
    pub received_bytes_per_second: f64,
    pub sent_bytes_per_second: f64,
}

impl Stored {
    fn add_bucket(&mut self, bucket: &UsageView) {
        self.buckets += 1;
        self.objects += bucket.objects;
        self.bytes += bucket.bytes + bucket.part_bytes;
    }
}

impl TrafficRates {
    fn of(counts: RequestCounts, seconds: f64) -> Self {
        let rate = |count: u64| count as f64 / seconds;
        Self {
            requests_per_second: rate(counts.requests),
            client_errors_per_second: rate(counts.client_errors),
            server_errors_per_second: rate(counts.server_errors),
            throttled_per_second: rate(counts.throttled),
            received_bytes_per_second: rate(counts.received_bytes),
            sent_bytes_per_second: rate(counts.sent_bytes),
        }
    }
}

pub fn stored_by_tenant(buckets: &[UsageView], identities: &Identities) -> BTreeMap<String, Stored> {
    let mut tenants: BTreeMap<String, Stored> = BTreeMap::new();
    for bucket in buckets {
        tenants.entry(identities.tenant_of_owner(&bucket.owner).into_owned()).or_default().add_bucket(bucket);
    }
    tenants
}

pub async fn report(admin: &Admin, grouping: Grouping) -> Result<UsageReport, AdminError> {
    let identities = admin.identities().await?;
    let buckets = quota::usage(admin, None).await?;
    let traffic = admin.cluster.traffic(SLOTS_SUMMED).await;

    let usage = rows(grouping, &buckets, &identities, &traffic.slots);
    Ok(UsageReport {
        omitted_buckets: if grouping == Grouping::Bucket { (buckets.len() - usage.len()) as u64 } else { 0 },
        usage,
        missing_gateways: traffic.missing_gateways,
        gateways_complete: traffic.gateways_complete,
    })
}

/// `slots` are in order of time. The rates are averages over those that exist.
fn rows(grouping: Grouping, buckets: &[UsageView], identities: &Identities, slots: &[TrafficSlot]) -> Vec<UsageRow> {
    let mut traffic = NamedCounts::new();
    for slot in slots {
        let named = if grouping == Grouping::Tenant { &slot.counts.tenants } else { &slot.counts.buckets };
        for (name, counts) in named {
            *traffic.entry(name.clone()).or_default() += *counts;
        }
    }
    let seconds = (slots.len() as u64 * SLOT_MS) as f64 / 1000.0;

    let row = |name: &str, tenant: &str, stored: Stored| {
        let counts = traffic.get(name).copied();
        let latest = slots.last().and_then(|slot| slot.counts.tenants.get(name)).map_or(0, |counts| counts.in_flight);
        UsageRow {
            name: name.to_owned(),
            tenant: tenant.to_owned(),
            buckets: stored.buckets,
            objects: stored.objects,
            bytes: stored.bytes,
            in_flight: (grouping == Grouping::Tenant && counts.is_some()).then_some(latest),
            traffic: counts.map(|counts| TrafficRates::of(counts, seconds)),
        }
    };
    let mut rows = Vec::new();
    match grouping {
        Grouping::Tenant => {
            let mut tenants = stored_by_tenant(buckets, identities);
            for name in traffic.keys() {
                tenants.entry(name.clone()).or_default();
            }
            rows.extend(tenants.iter().map(|(name, stored)| row(name, name, *stored)));
        }
        Grouping::Bucket => {
            for bucket in buckets {
                let mut stored = Stored::default();
                stored.add_bucket(bucket);
                rows.push(row(&bucket.bucket, &identities.tenant_of_owner(&bucket.owner), stored));
            }
        }
    }

    rows.sort_by_key(|row| Reverse((traffic.get(&row.name).map(RequestCounts::load), row.bytes)));
    if grouping == Grouping::Bucket {
        rows.truncate(BUCKETS_MAX);
    }
    rows
}

impl UsageReport {
    pub fn text(&self, grouping: Grouping) -> String {
        let first = match grouping {
            Grouping::Tenant => ["TENANT", "BUCKETS"],
            Grouping::Bucket => ["BUCKET", "TENANT"],
        };
        let others =
            ["OBJECTS", "BYTES", "REQUESTS/S", "4XX/S", "5XX/S", "THROTTLED/S", "IN MIB/S", "OUT MIB/S", "IN FLIGHT"];
        let columns = if grouping == Grouping::Tenant { &others[..] } else { &others[..others.len() - 1] };
        let mut text = table(first.iter().chain(columns), self.usage.iter().map(|row| row.cells(grouping)));

        if self.omitted_buckets > 0 {
            text +=
                &format!("{} more buckets are not shown; `holdfast bucket usage` lists all.\n", self.omitted_buckets);
        }
        if !self.missing_gateways.is_empty() {
            text += &format!("The latest traffic of these gateways is missing: {}\n", self.missing_gateways.join(", "));
        }
        if !self.gateways_complete {
            text +=
                "Gateways may be missing, because too many voters of the root group are down or have just started.\n";
        }
        text
    }
}

impl UsageRow {
    fn cells(&self, grouping: Grouping) -> Vec<String> {
        let second = if grouping == Grouping::Tenant { self.buckets.to_string() } else { self.tenant.clone() };
        let mut cells = vec![self.name.clone(), second, self.objects.to_string(), self.bytes.to_string()];

        if let Some(rates) = self.traffic {
            let figures = [
                rates.requests_per_second,
                rates.client_errors_per_second,
                rates.server_errors_per_second,
                rates.throttled_per_second,
                rates.received_bytes_per_second / MIB,
                rates.sent_bytes_per_second / MIB,
            ];
            cells.extend(figures.map(|figure| format!("{figure:.1}")));
        }
        cells.extend(self.in_flight.map(|requests| requests.to_string()));
        cells
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::ANONYMOUS_TENANT;
    use holdfast_wire::traffic::TrafficCounts;

    use super::*;

    fn bucket(name: &str, owner: &str, bytes: u64) -> UsageView {
        UsageView { bucket: name.to_owned(), owner: owner.to_owned(), bytes, part_bytes: 1, ..UsageView::default() }
    }

    fn slot(tenant: &str, bucket: &str, requests: u64, in_flight: u64) -> TrafficSlot {
        let named = |name: &str| [(name.to_owned(), RequestCounts { requests, in_flight, ..RequestCounts::default() })];
        let counts =
            TrafficCounts { tenants: named(tenant).into(), buckets: named(bucket).into(), ..Default::default() };
        TrafficSlot { number: 0, gateways: Vec::new(), counts }
    }

    #[test]
    fn the_smallest_idle_buckets_are_left_out_and_no_tenant_counts_less() {
        let buckets: Vec<_> = (0..2000).map(|number| bucket(&format!("b{number}"), "ann", number)).collect();
        let slots = [slot("ann", "b0", 1, 0)];

        let shown = rows(Grouping::Bucket, &buckets, &Identities::default(), &slots);
        assert_eq!((shown.len(), shown[0].name.as_str(), shown[1].name.as_str()), (BUCKETS_MAX, "b0", "b1999"));
        let tenants = rows(Grouping::Tenant, &buckets, &Identities::default(), &slots);
        assert_eq!(tenants.iter().map(|row| row.buckets).sum::<u64>(), 2000);
    }

    #[test]
    fn the_busiest_come_first_and_callers_without_buckets_are_shown() {
        let buckets = [bucket("a", "claim/shop/1", 10), bucket("b", "claim/shop/2", 20), bucket("c", "gone", 99)];
        let slots = [slot("namespace/shop", "a", 100, 9), slot(ANONYMOUS_TENANT, "a", 300, 4)];
        let summary = |grouping| -> Vec<_> {
            let rate = |row: &UsageRow| row.traffic.map(|rates| rates.requests_per_second as u64);
            let rows = rows(grouping, &buckets, &Identities::default(), &slots);
            rows.iter().map(|row| format!("{} {} {:?} {:?}", row.name, row.bytes, rate(row), row.in_flight)).collect()
        };

        let tenants =
            ["system/anonymous 0 Some(15) Some(4)", "namespace/shop 32 Some(5) Some(0)", "system/root 100 None None"];
        assert_eq!(summary(Grouping::Tenant), tenants);
        assert_eq!(summary(Grouping::Bucket), ["a 11 Some(20) None", "c 100 None None", "b 21 None None"]);
    }
}
