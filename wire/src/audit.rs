//! The newest audit records of all processes. Nobody has a list of gateways, so each tells its records to every node, and
//! whoever wants to read them asks the nodes. They are kept in memory only.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The path of a list of new [`Entry`]s; answered with nothing.
pub const AUDIT_TELL: &str = "/audit/tell";
/// The path of a [`Filter`]; answered with a list of [`Entry`]s.
pub const AUDIT_FIND: &str = "/audit/find";

/// Entries that a process remembers.
const KEPT: usize = 10_000;
/// Bytes of their records: clients choose how long those are.
const KEPT_BYTES: usize = 16 << 20;

/// A record, and what it is searched by.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Unix milliseconds.
    pub time_ms: u64,
    /// The name of the process that wrote it.
    pub gateway: String,
    /// Counts the records of that process since it started, from 1.
    pub number: u64,
    /// The caller's ARN.
    pub who: String,
    /// The request's id.
    pub request: String,
    /// Whether the request was refused.
    pub refused: bool,
    /// The line of the audit log: JSON.
    pub record: String,
}

/// Which entries are wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// Only this caller's.
    pub who: Option<String>,
    /// Only this request's.
    pub request: Option<String>,
    /// Only refusals.
    pub refused: bool,
    /// At most so many.
    pub limit: usize,
}

/// The entries that came last.
#[derive(Debug, Default)]
pub struct Recent {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl Recent {
    /// Remembers more, and forgets the oldest.
    pub fn add(&mut self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            self.bytes += entry.record.len();
            self.entries.push_back(entry);
            while self.entries.len() > KEPT || self.bytes > KEPT_BYTES {
                self.bytes -= self.entries.pop_front().map_or(0, |oldest| oldest.record.len());
            }
        }
    }

    /// All of them, the last one first.
    pub fn newest(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev()
    }

    /// Those that are wanted, the last one first.
    pub fn find(&self, filter: &Filter) -> Vec<Entry> {
        let wanted = |entry: &&Entry| {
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
        let mut recent = Recent::default();
        recent.add((0..=KEPT as u64).map(|number| Entry { number, ..Entry::default() }));
        assert_eq!(recent.newest().last().unwrap().number, 1);
        recent.add(vec![Entry { record: "x".repeat(KEPT_BYTES / 2), ..Entry::default() }; 3]);
        assert_eq!(recent.newest().count(), 2);
    }
}
