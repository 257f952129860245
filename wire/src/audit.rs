//! The most recent audit records of all processes, kept in memory only. There is no list of gateways, so each gateway
//! sends its records to every node, and readers query the nodes.
//!
//! Any client can cause records, so callers share both the buffer and each search result. The sessions of a role count
//! as one principal, because session names are free, and share that principal's part in turn.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

/// Maximum number of entries that a process keeps.
const ENTRIES_MAX: usize = 10_000;
/// Maximum total size of the kept records, in bytes. It is needed because clients influence their length.
const BYTES_MAX: usize = 16_000_000;

/// An audit record with the fields that it can be searched by.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// When the record was written, in Unix milliseconds.
    pub time_ms: u64,
    /// The name of the process that wrote it.
    pub gateway: String,
    /// The record's sequence number in that process, starting at 1 after each restart.
    pub number: u64,
    /// The caller's ARN.
    pub who: String,
    pub request: String,
    pub refused: bool,
    /// The audit log line, as JSON.
    pub record: String,
}

impl AuditEntry {
    /// The caller's ARN without a session name.
    fn principal(&self) -> &str {
        let session = self.who.rsplit_once('/').filter(|(role, _)| role.contains(":assumed-role/"));
        session.map_or(&self.who, |(role, _)| role)
    }

    /// The part of [`BYTES_MAX`] that the entry takes. The minimum enforces [`ENTRIES_MAX`].
    fn weight(&self) -> usize {
        self.record.len().max(BYTES_MAX / ENTRIES_MAX)
    }
}

/// Selects audit entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditFilter {
    /// Only entries of this caller.
    pub who: Option<String>,
    /// Only entries of this request.
    pub request: Option<String>,
    /// Only refused requests.
    pub refused: bool,
    /// Maximum number of entries to return.
    pub limit: usize,
}

/// A bounded buffer of the most recent entries.
#[derive(Debug, Default)]
pub struct RecentAuditEntries {
    /// The entries by their order of arrival.
    entries: BTreeMap<u64, AuditEntry>,
    arrivals: u64,
    /// The keys of `entries`, oldest first, by principal and by caller.
    shares: Share<Shares<Shares<VecDeque<u64>>>>,
}

/// The total weight of some entries.
#[derive(Debug, Default)]
struct Share<T> {
    weight: usize,
    parts: T,
}

type Shares<T> = BTreeMap<String, Share<T>>;

impl RecentAuditEntries {
    /// Appends entries. Beyond the limits, it evicts the oldest entries of the caller that takes the most space.
    pub fn add(&mut self, entries: impl IntoIterator<Item = AuditEntry>) {
        for entry in entries {
            self.arrivals += 1;
            self.shares.weight += entry.weight();
            let principal = self.shares.parts.entry(entry.principal().to_owned()).or_default();
            principal.weight += entry.weight();
            let caller = principal.parts.entry(entry.who.clone()).or_default();
            caller.weight += entry.weight();
            caller.parts.push_back(self.arrivals);
            self.entries.insert(self.arrivals, entry);
            while self.shares.weight > BYTES_MAX && self.evict().is_some() {}
        }
    }

    fn evict(&mut self) -> Option<()> {
        let principal = self.shares.parts.values_mut().max_by_key(|principal| principal.weight)?;
        let callers = principal.parts.values_mut();
        let caller = callers.max_by_key(|caller| (caller.weight, Reverse(caller.parts.front().copied())))?;
        let entry = self.entries.remove(&caller.parts.pop_front()?)?;
        caller.weight -= entry.weight();
        principal.weight -= entry.weight();
        self.shares.weight -= entry.weight();
        if caller.parts.is_empty() {
            principal.parts.remove(&entry.who);
        }
        if principal.parts.is_empty() {
            self.shares.parts.remove(entry.principal());
        }
        Some(())
    }

    /// Iterates over all entries, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &AuditEntry> {
        self.entries.values().rev()
    }

    /// Returns a [`page`] of the matching entries.
    pub fn find(&self, filter: &AuditFilter) -> Vec<AuditEntry> {
        let wanted = |entry: &&AuditEntry| {
            (entry.refused || !filter.refused)
                && filter.who.as_ref().is_none_or(|who| *who == entry.who)
                && filter.request.as_ref().is_none_or(|request| *request == entry.request)
        };
        page(self.newest().filter(wanted), filter.limit)
    }
}

/// Selects up to `limit` of `entries`, which are ordered newest first, and keeps their order. Half of the page goes to
/// the newest entries. The callers take turns to fill the rest with their newest.
pub fn page<'a>(entries: impl IntoIterator<Item = &'a AuditEntry>, limit: usize) -> Vec<AuditEntry> {
    let mut entries: Vec<_> = entries.into_iter().enumerate().collect();
    let older = entries.get_mut(limit / 2..).unwrap_or_default();
    take_turns(older, |entry| &entry.who);
    take_turns(older, AuditEntry::principal);
    entries.truncate(limit);
    entries.sort_by_key(|(position, _)| *position);
    entries.into_iter().map(|(_, entry)| entry.clone()).collect()
}

/// Puts the first entry of each group first, then the second of each group, and so on.
fn take_turns<'a>(entries: &mut [(usize, &'a AuditEntry)], group: fn(&AuditEntry) -> &str) {
    let mut counts = BTreeMap::<&'a str, usize>::new();
    let with_turn = |&(position, entry): &(usize, &'a AuditEntry)| {
        (*counts.entry(group(entry)).and_modify(|count| *count += 1).or_default(), (position, entry))
    };
    let mut turns: Vec<_> = entries.iter().map(with_turn).collect();
    turns.sort_by_key(|(turn, _)| *turn);
    entries.iter_mut().zip(turns).for_each(|(slot, (_, entry))| *slot = entry);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten_by_count_and_by_size() {
        let mut recent = RecentAuditEntries::default();
        recent.add((0..=ENTRIES_MAX as u64).map(|number| AuditEntry { number, ..AuditEntry::default() }));
        assert_eq!(recent.newest().last().unwrap().number, 1);
        recent.add(vec![AuditEntry { record: "x".repeat(BYTES_MAX / 2), ..AuditEntry::default() }; 3]);
        assert_eq!(recent.newest().count(), 2);
    }

    fn entries(count: usize, bytes: usize, who: impl Fn(usize) -> String) -> impl Iterator<Item = AuditEntry> {
        let record = "x".repeat(bytes);
        let entry = move |n| AuditEntry { number: n as u64, who: who(n), record: record.clone(), ..Default::default() };
        (0..count).map(entry)
    }

    #[test]
    fn a_flood_displaces_only_the_records_of_its_own_caller() {
        const ANN: &str = "arn:aws:sts::1:assumed-role/staff/ann";
        type Who = fn(usize) -> String;
        let floods: [(usize, usize, Who); 4] = [
            (ENTRIES_MAX + 100, 100, |_| "arn:aws:iam::1:user/eve".to_owned()),
            (40, 1 << 20, |_| "arn:aws:iam::1:user/eve".to_owned()),
            (ENTRIES_MAX + 100, 100, |_| "arn:aws:sts::1:assumed-role/staff/eve".to_owned()),
            (ENTRIES_MAX + 100, 100, |n| format!("arn:aws:sts::1:assumed-role/other/{n}")),
        ];
        for (count, bytes, who) in floods {
            let mut recent = RecentAuditEntries::default();
            recent.add(entries(20, 100, |_| ANN.to_owned()));
            recent.add(entries(count, bytes, who));
            assert!(recent.newest().count() <= ENTRIES_MAX);
            assert!(recent.newest().map(|entry| entry.record.len()).sum::<usize>() <= BYTES_MAX);
            let page = recent.find(&AuditFilter { limit: 200, ..AuditFilter::default() });
            let (ann, flood): (Vec<_>, Vec<_>) = page.iter().partition(|entry| entry.who == ANN);
            assert_eq!(ann.len(), 20, "{}", who(0));
            assert!(flood.iter().map(|entry| entry.number).eq((0..count as u64).rev().take(flood.len())));
            assert_eq!(page.len(), recent.newest().count().min(200));
        }
    }
}
