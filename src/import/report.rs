//! The report of an import.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number of keys that a report names per list. The rest are only counted.
pub const NAMED_MAX: usize = 100;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    pub buckets: BTreeMap<String, ImportCounts>,
    pub dry_run: bool,
    /// Whether the import was stopped before it had checked everything.
    pub interrupted: bool,
    /// The first objects that could not be copied.
    pub failures: Vec<ImportFailure>,
}

/// The result for one bucket.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportCounts {
    /// Whether the bucket was created.
    pub made: bool,
    pub copied: u64,
    /// The size of the copied objects.
    pub bytes: u64,
    /// Objects that were up to date.
    pub same: u64,
    /// Objects that were skipped because a client has written them locally.
    pub kept: u64,
    /// Objects that were deleted in the source before they could be copied.
    pub gone: u64,
    pub failed: u64,
    /// Earlier copies of objects that have been deleted in the source.
    pub orphaned: u64,
    /// The first of their keys.
    pub orphans: Vec<String>,
    /// The reason why the bucket was not imported completely.
    pub error: Option<String>,
    pub notes: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportFailure {
    pub bucket: String,
    pub key: String,
    pub reason: String,
}

impl Imported {
    /// The reason why the import is incomplete, if it is.
    pub fn shortfall(&self) -> Option<String> {
        let objects: u64 = self.buckets.values().map(|counts| counts.failed).sum();
        let buckets = self.buckets.values().filter(|counts| counts.error.is_some()).count();
        match (objects, buckets) {
            _ if self.interrupted => Some("interrupted: run the same command again to resume".to_owned()),
            (0, 0) => None,
            (_, 0) => Some(format!("{objects} objects were not copied; run the same command again to retry them")),
            _ => Some(format!(
                "{buckets} buckets and {objects} other objects were not copied; run the same command again"
            )),
        }
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, counts) in &self.buckets {
            let ImportCounts { made, copied, bytes, same, kept, gone, failed, orphaned, orphans, error, notes } =
                counts;
            let (copy, new) = if self.dry_run { ("to copy", " (to be created)") } else { ("copied", " (created)") };
            let new = if *made { new } else { "" };
            text += &format!("{name}{new}: {copied} objects of {bytes} bytes {copy}, {same} up to date");
            let others = [
                (kept, "written locally and kept"),
                (gone, "deleted before the copy"),
                (orphaned, "deleted in the source but kept"),
                (failed, "FAILED"),
            ];
            text.extend(
                others.iter().filter(|(count, _)| **count > 0).map(|(count, what)| format!(", {count} {what}")),
            );
            text.push('\n');
            text.extend(error.iter().map(|error| format!("  FAILED: {error}\n")));
            text.extend(orphans.iter().map(|key| format!("  deleted in the source: \"{key}\"\n")));
            text += &unnamed(*orphaned, orphans.len(), "objects that were deleted in the source");
            text.extend(notes.iter().map(|note| format!("  note: {note}\n")));
        }
        for ImportFailure { bucket, key, reason } in &self.failures {
            text += &format!("{bucket}/{key}: {reason}\n");
        }
        text + &unnamed(self.buckets.values().map(|counts| counts.failed).sum(), self.failures.len(), "failures")
    }
}

/// The line that ends a list which names only some of `count` items.
fn unnamed(count: u64, named: usize, what: &str) -> String {
    match count.saturating_sub(named as u64) {
        0 => String::new(),
        rest => format!("  … and {rest} more {what}\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_names_what_went_wrong() {
        let mut imported = Imported::default();
        let counts = ImportCounts { made: true, copied: 2, bytes: 7, same: 1, failed: 1, ..ImportCounts::default() };
        imported.buckets.insert("b".to_owned(), counts);
        imported.failures.push(ImportFailure { bucket: "b".to_owned(), key: "k".to_owned(), reason: "no".to_owned() });
        assert_eq!(imported.text(), "b (created): 2 objects of 7 bytes copied, 1 up to date, 1 FAILED\nb/k: no\n");
        assert!(imported.shortfall().unwrap().starts_with("1 objects were not copied"));
        imported.buckets.get_mut("b").unwrap().failed = 3;
        assert!(imported.text().ends_with("and 2 more failures\n"));
    }
}
