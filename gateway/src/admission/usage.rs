//! Counts requests and traffic by tenant and by bucket, in bounded tables.
//!
//! Requests add to a live table. A scrape or a report moves its counts to the totals of the busiest names, which are the
//! labels of the metrics, and to the counts of the next report.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_wire::metrics::{Labels, MetricsPage};
use holdfast_wire::traffic::{NamedCounts, RequestCounts, busiest};
use parking_lot::Mutex;

/// The label of the sum of all tenants or buckets that have none of their own.
pub const OTHER: &str = "system/other";
/// The number of tenants, and of buckets, that have a label.
pub const LABELS_MAX: usize = 50;
/// The number of names that are told apart between two reports.
const NAMES_MAX: usize = 4096;

/// The end of a metric's name, the beginning of its help, and its value.
type Counter = (&'static str, &'static str, fn(&RequestCounts) -> u64);

const COUNTERS: [Counter; 6] = [
    ("requests", "S3 requests completed", |counts| counts.requests),
    ("client_errors", "Responses with a status of 4xx", |counts| counts.client_errors),
    ("server_errors", "Responses with a status of 5xx", |counts| counts.server_errors),
    ("throttled", "Requests that got 503 because of a share or a rate", |counts| counts.throttled),
    ("received_bytes", "Bytes received in request bodies", |counts| counts.received_bytes),
    ("sent_bytes", "Bytes sent in response bodies", |counts| counts.sent_bytes),
];

/// The bucket that a request names.
#[derive(Clone, Copy, Debug)]
pub enum NamedBucket<'a> {
    Existing(&'a str),
    /// Anybody can send any name, so it is counted only if other requests have lately shown that it exists.
    Unverified(&'a str),
}

/// Something of which there is one for tenants and one for buckets.
#[derive(Debug, Default)]
pub struct ByName<T> {
    pub tenants: T,
    pub buckets: T,
}

#[derive(Debug, Default)]
pub struct UsageTables {
    live: Mutex<ByName<NamedCounts>>,
    rankings: Mutex<ByName<Ranking>>,
}

impl UsageTables {
    pub fn count(&self, tenant: &str, bucket: NamedBucket<'_>, counts: RequestCounts) {
        let mut live = self.live.lock();
        add(&mut live.tenants, tenant, counts);
        match bucket {
            NamedBucket::Unverified(name) if !live.buckets.contains_key(name) => {}
            NamedBucket::Existing(name) | NamedBucket::Unverified(name) => add(&mut live.buckets, name, counts),
        }
    }

    /// The counts since the last call.
    pub fn take_report(&self) -> ByName<NamedCounts> {
        let mut rankings = self.rankings.lock();
        self.move_counts(&mut rankings);
        ByName { tenants: rankings.tenants.take_report(), buckets: rankings.buckets.take_report() }
    }

    pub fn collect(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let mut rankings = self.rankings.lock();
        self.move_counts(&mut rankings);

        for (label, ranking) in [("tenant", &rankings.tenants), ("bucket", &rankings.buckets)] {
            for (name, help, value) in COUNTERS {
                let sample = |(name, counts): (&str, &RequestCounts)| -> (Labels, u64) {
                    (vec![(label, name.to_owned())], value(counts))
                };
                let help = format!("{help}, for the {LABELS_MAX} busiest {label}s.");
                page.counter(&format!("holdfast_{label}_{name}_total"), &help, ranking.totals().map(sample))?;
            }
        }
        Ok(())
    }

    fn move_counts(&self, rankings: &mut ByName<Ranking>) {
        let ByName { tenants, buckets } = std::mem::take(&mut *self.live.lock());
        rankings.tenants.absorb(tenants);
        rankings.buckets.absorb(buckets);
    }
}

fn add(table: &mut NamedCounts, name: &str, counts: RequestCounts) {
    if let Some(known) = table.get_mut(name) {
        *known += counts;
        return;
    }
    let name = if table.len() < NAMES_MAX { name } else { OTHER };
    *table.entry(name.to_owned()).or_default() += counts;
}

#[derive(Debug, Default)]
struct Ranking {
    labelled: BTreeMap<String, Labelled>,
    other: RequestCounts,
    unreported: NamedCounts,
}

#[derive(Debug, Default)]
struct Labelled {
    /// The counts since the name got its label.
    total: RequestCounts,
    /// Its load, of which each report halves the past.
    recent_load: u64,
}

impl Ranking {
    fn absorb(&mut self, batch: NamedCounts) {
        // The names that have a label come first, so that their new load defends it.
        let (known, new): (Vec<_>, Vec<_>) = batch.into_iter().partition(|(name, _)| self.labelled.contains_key(name));
        for (name, counts) in known.into_iter().chain(busiest(new, usize::MAX)) {
            add(&mut self.unreported, &name, counts);
            if self.labelled.contains_key(&name) || (name != OTHER && self.make_room(counts.load())) {
                let labelled = self.labelled.entry(name).or_default();
                labelled.total += counts;
                labelled.recent_load += counts.load();
            } else {
                self.other += counts;
            }
        }
    }

    /// Whether a name with this load gets a label. It takes that of the idlest name, if it is busier.
    fn make_room(&mut self, load: u64) -> bool {
        if self.labelled.len() < LABELS_MAX {
            return true;
        }

        let idlest = self.labelled.iter().min_by_key(|(_, labelled)| labelled.recent_load);
        let name = idlest.filter(|(_, labelled)| labelled.recent_load < load).map(|(name, _)| name.clone());
        name.is_some_and(|name| self.labelled.remove(&name).is_some())
    }

    fn take_report(&mut self) -> NamedCounts {
        self.labelled.values_mut().for_each(|labelled| labelled.recent_load /= 2);
        std::mem::take(&mut self.unreported)
    }

    fn totals(&self) -> impl Iterator<Item = (&str, &RequestCounts)> {
        let other = Some((OTHER, &self.other)).filter(|(_, counts)| **counts != RequestCounts::default());
        self.labelled.iter().map(|(name, labelled)| (name.as_str(), &labelled.total)).chain(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(requests: u64) -> RequestCounts {
        RequestCounts { requests, ..RequestCounts::default() }
    }

    #[test]
    fn labels_are_bounded_and_a_busy_newcomer_gets_one() {
        let tables = UsageTables::default();
        for number in 0..2 * NAMES_MAX {
            tables.count(&format!("tenant-{number}"), NamedBucket::Unverified("invented"), requests(2));
        }
        let first = tables.take_report();
        assert!(first.tenants.len() <= NAMES_MAX + 1 && first.buckets.is_empty());
        assert_eq!(first.tenants.values().map(|counts| counts.requests).sum::<u64>(), 4 * NAMES_MAX as u64);

        tables.count("noisy", NamedBucket::Existing("photos"), requests(9));
        tables.count("quiet", NamedBucket::Unverified("photos"), requests(1));
        assert_eq!(tables.take_report().buckets, NamedCounts::from([("photos".to_owned(), requests(10))]));

        let rankings = tables.rankings.lock();
        let totals: BTreeMap<_, _> = rankings.tenants.totals().collect();
        assert_eq!(totals.len(), LABELS_MAX + 1);
        assert_eq!((totals["noisy"].requests, totals.get("quiet")), (9, None));
    }
}
