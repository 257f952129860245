//! The audit log: one line of JSON for every administrative change and every denied request.
//!
//! Records go to the file in `audit-log`, or else to the process log with the target `holdfast_audit`. The newest are
//! also kept in memory for searches.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_gateway::audit::{AuditRecord, AuditSink, RequiredPermission};
use holdfast_replica::file::{File, Files, OpenMode};
use holdfast_text::{is_unprintable, printable_json};
use holdfast_wire::audit::{AuditEntry, AuditFilter, RecentAuditEntries};
use parking_lot::Mutex;

/// The maximum size of a field as JSON, in bytes. It holds the path of the longest key, with every byte percent-encoded.
const FIELD_MAX: usize = 4096;

/// The destination of audit records. Cheap to clone.
#[derive(Clone, Default)]
pub struct AuditLog(Arc<AuditLogInner>);

#[derive(Default)]
struct AuditLogInner {
    file: Option<Appender>,
    newest: Mutex<RecentAuditEntries>,
    /// The number of the last record. It changes only while `newest` is locked.
    last: AtomicU64,
}

struct Appender(Mutex<Arc<dyn File>>);

impl Appender {
    /// Looks up the end of the file each time, because another program may have appended to it or truncated it.
    fn append(&self, line: &[u8]) -> std::io::Result<()> {
        let file = self.0.lock();
        let end = file.len()?;

        // A full disk may have left half a line.
        let mut last = [0];
        file.read_at(&mut last, end.saturating_sub(1))?;
        let separator = if end == 0 || last == *b"\n" { "" } else { "\n" };
        file.write_all_at(&[separator.as_bytes(), line].concat(), end)
    }
}

impl AuditLog {
    /// Appends to the file at `path`, and creates it if necessary.
    pub fn open(files: &dyn Files, path: &Path) -> std::io::Result<Self> {
        let file = match files.open(path, OpenMode::Write) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => files.open(path, OpenMode::Create)?,
            opened => opened?,
        };
        Ok(Self(Arc::new(AuditLogInner { file: Some(Appender(Mutex::new(file))), ..AuditLogInner::default() })))
    }

    /// The matching records of this process, newest first.
    pub fn find(&self, filter: &AuditFilter) -> Vec<AuditEntry> {
        self.0.newest.lock().find(filter)
    }

    /// The records after the one with this number, oldest first.
    pub fn since(&self, number: u64) -> Vec<AuditEntry> {
        let mut new: Vec<_> =
            self.0.newest.lock().newest().take_while(|entry| entry.number > number).cloned().collect();
        new.reverse();
        new
    }

    fn remember(&self, record: &AuditRecord<'_>, line: &[u8]) {
        let entry = AuditEntry {
            time_ms: record.time_ms,
            who: record.who.to_owned(),
            request: record.request_id.to_owned(),
            refused: record.result == "refused",
            record: String::from_utf8_lossy(line).into_owned(),
            ..AuditEntry::default()
        };
        let mut recent = self.0.newest.lock();
        let number = self.0.last.fetch_add(1, Ordering::Relaxed) + 1;
        recent.add([AuditEntry { number, ..entry }]);
    }
}

impl AuditSink for AuditLog {
    /// Writes a few hundred bytes to the page cache, so the caller does not wait for the disk.
    fn record(&self, record: &AuditRecord<'_>) {
        let mut line = line(record).into_bytes();
        self.remember(record, &line);
        line.push(b'\n');
        let Some(appender) = &self.0.file else {
            tracing::info!(target: "holdfast_audit", record = %String::from_utf8_lossy(&line).trim_end(), "audit");
            return;
        };
        if let Err(error) = appender.append(&line) {
            let lost = String::from_utf8_lossy(&line);
            tracing::error!(
                target: "holdfast_audit",
                %error,
                record = lost.trim_end(),
                "failed to write to the audit log; the record is in this message instead"
            );
        }
    }
}

/// The record as JSON, with every field shortened that a client can fill.
fn line(record: &AuditRecord<'_>) -> String {
    let [who, what, resource] = [record.who, record.what, record.resource].map(shortened);
    let [who_id, access_key, code, why] =
        [record.who_id.as_deref(), record.access_key, record.code, record.why.as_deref()].map(|it| it.map(shortened));
    let needed = record.needed.map(|needed| (needed.action, shortened(needed.resource)));
    let bounded = AuditRecord {
        who: &who,
        who_id,
        access_key: access_key.as_deref(),
        what: &what,
        resource: &resource,
        code: code.as_deref(),
        why,
        needed: needed.as_ref().map(|(action, resource)| RequiredPermission { action, resource }),
        ..*record
    };
    printable_json(&serde_json::to_string(&bounded).expect("records are always serializable"))
}

/// Replaces the middle of a text that exceeds [`FIELD_MAX`] with `…`. The end stays, because it names a denial's cause.
fn shortened(text: &str) -> String {
    if fitting(text.chars(), FIELD_MAX) == text.len() {
        return text.to_owned();
    }
    let half = (FIELD_MAX - '…'.len_utf8()) / 2;
    let (start, end) = (fitting(text.chars(), half), fitting(text.chars().rev(), half));
    format!("{}…{}", &text[..start], &text[text.len() - end..])
}

/// The length in UTF-8 of as many characters as fit into `bytes` of JSON.
fn fitting(characters: impl Iterator<Item = char>, bytes: usize) -> usize {
    let mut used = 0;
    let fits = |c: &char| {
        used += match *c {
            '"' | '\\' => 2,
            c if is_unprintable(c) => r"\u0000".len(),
            c => c.len_utf8(),
        };
        used <= bytes
    };
    characters.take_while(fits).map(char::len_utf8).sum()
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::SimulatedFiles;

    use super::*;

    #[test]
    fn a_field_is_bounded_as_json_and_keeps_both_ends() {
        let longest = format!("/bucket/{}", "%FF".repeat(1024));
        assert_eq!(shortened(&longest), longest);
        for filler in ["x", "é", "\"", "\x01", "\u{202e}", "😀"] {
            let short = shortened(&format!("start{}end", filler.repeat(5000)));
            assert!(short.starts_with("start") && short.contains('…') && short.ends_with("end"));
            let json = printable_json(&serde_json::to_string(&short).unwrap());
            assert!((FIELD_MAX - 20..=FIELD_MAX + 2).contains(&json.len()), "{filler:?}: {}", json.len());
        }
    }

    #[test]
    fn the_lines_of_another_writer_are_not_overwritten() {
        let files = SimulatedFiles::new(1);
        files.create_dir_all(Path::new("/logs")).unwrap();
        let path = Path::new("/logs/audit");
        let [one, other] = [(); 2].map(|()| AuditLog::open(&files, path).unwrap());

        for (log, line) in [(&one, "first\n"), (&other, "sec"), (&one, "third\n")] {
            log.0.file.as_ref().unwrap().append(line.as_bytes()).unwrap();
        }
        assert_eq!(files.read_whole(path).unwrap(), b"first\nsec\nthird\n");
    }
}
