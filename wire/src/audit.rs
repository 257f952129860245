//! The most recent audit records of all processes, kept in memory only. There is no list of gateways, so each gateway
//! sends its records to every node, and readers query the nodes.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The path for sending new [`AuditEntry`]s. The response is empty.
pub const AUDIT_PUBLISH: &str = "/audit/tell";
/// The path for querying with a [`AuditFilter`]. The response is a list of [`AuditEntry`]s.
pub const AUDIT_FIND: &str = "/audit/find";

/// Maximum number of entries that a process keeps.
const ENTRIES_MAX: usize = 10_000;
/// Maximum total size of the kept records, in bytes. It is needed because clients influence their length.
const BYTES_MAX: usize = 16 << 20;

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
    entries: VecDeque<AuditEntry>,
    bytes: usize,
}

impl RecentAuditEntries {
    /// Appends entries and evicts the oldest ones beyond the limits.
    pub fn add(&mut self, entries: impl IntoIterator<Item = AuditEntry>) {
        for entry in entries {
            self.bytes += entry.record.len();
            self.entries.push_back(entry);
            while self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
                self.bytes -= self.entries.pop_front().map_or(0, |oldest| oldest.record.len());
            }
        }
    }

    /// Iterates over all entries, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &AuditEntry> {
        self.entries.iter().rev()
    }

    /// Returns the matching entries, newest first.
    pub fn find(&self, filter: &AuditFilter) -> Vec<AuditEntry> {
        let wanted = |entry: &&AuditEntry| {
            (entry.refused || !filter.refused)
                && filter.who.as_ref().is_none_or(|who| *who == entry.who)
                && filter.request.as_ref().is_none_or(|request| *request == entry.request)
        };
        self.newest().filter(wanted).take(filter.limit).cloned().collect()
    }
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
}
