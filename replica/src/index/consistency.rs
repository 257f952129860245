//! The consistency check of a group's tables. It scans all rows, recomputes every counter and follows every reference.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_wire::deleted::RetainedUsage;
use holdfast_wire::erasure::ShardCoding;
use holdfast_wire::history::HistoryUsage;
use holdfast_wire::id::{BlobId, BucketId};
use holdfast_wire::object::{Piece, PieceSource};
use holdfast_wire::usage::Usage;

use super::engine::KeySpace;
use super::feed::{Amount, Feed};
use super::key::{self, Table};
use super::record::{self, BlobRow, LastChange, UploadPosition};
use super::rows::{GroupRows, read};
use super::tally::{FeedCounter, Tally};
use super::{IndexError, coding, history};

/// The maximum number of problems that are reported.
const REPORTED_MAX: usize = 20;

/// Totals computed from the rows, which the counters and the other tables must match.
#[derive(Default)]
struct CrossReferences {
    usage: BTreeMap<BucketId, Usage>,
    kept: RetainedUsage,
    histories: BTreeMap<BucketId, HistoryUsage>,
    /// The number of objects in [`Table::Deleted`] that histories hold.
    held: u64,
    feeds: BTreeMap<FeedCounter, Amount>,
    /// The number of references to each blob.
    named: BTreeMap<BlobId, u64>,
    /// The length of each referenced inline body, by its number.
    inline: BTreeMap<u64, u64>,
    problems: Vec<String>,
}

impl CrossReferences {
    fn report_problem(&mut self, problem: String) {
        if self.problems.len() < REPORTED_MAX {
            self.problems.push(problem);
        }
    }

    fn pieces(&mut self, pieces: &[Piece]) {
        for piece in pieces {
            match piece.source {
                PieceSource::Blob(blob) => *self.named.entry(blob).or_default() += 1,
                PieceSource::Inline(number) => {
                    if self.inline.insert(number, piece.len).is_some() {
                        self.report_problem(format!("inline body {number} is referenced more than once"));
                    }
                }
            }
        }
    }

    /// Adds a row to the totals.
    fn count(&mut self, rows: GroupRows<'_>, suffix: &[u8], value: &Bytes) -> Result<(), IndexError> {
        let Tally { usage, kept, history, feed, pieces } = Tally::of(rows, suffix, value)?;
        if let Some((bucket, usage)) = history {
            let counted = self.histories.entry(bucket).or_default();
            *counted = counted.plus(usage);
            self.held += usage.objects;
        }
        if let Some((counter, amount)) = feed {
            let counted = self.feeds.entry(counter).or_default();
            *counted = counted.plus(amount);
        }
        if let Some((bucket, usage)) = usage {
            let counted = self.usage.entry(bucket).or_default();
            *counted = counted.plus(usage);
        }
        self.kept.objects += kept.objects;
        self.kept.bytes += kept.bytes;
        self.pieces(&pieces);
        Ok(())
    }
}

/// Describes the inconsistencies between the tables.
pub fn problems(rows: GroupRows<'_>) -> Result<Vec<String>, IndexError> {
    let mut seen = CrossReferences::default();
    for table in [
        Table::Objects,
        Table::Versions,
        Table::UploadIds,
        Table::Parts,
        Table::Deleted,
        Table::Changes,
        Table::Parked,
        Table::History,
    ] {
        for row in rows.under(&key::table(table)) {
            let (suffix, value) = row?;
            seen.count(rows, &suffix, &value)?;
        }
    }
    uploads(rows, &mut seen)?;
    deleted(rows, &mut seen)?;
    histories(rows, &mut seen)?;
    blobs(rows, &mut seen)?;
    bodies(rows, &mut seen)?;
    usage(rows, &mut seen)?;
    feeds(rows, &mut seen)?;
    Ok(seen.problems)
}

fn uploads(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    for row in rows.under(&key::table(Table::UploadIds)) {
        let (suffix, value) = row?;
        let id = key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::UploadIds as u8 })?;
        let place: UploadPosition = read(&suffix, record::decode(&value))?;
        let upload = holdfast_wire::id::UploadId(id);
        if rows.get(&key::upload(place.bucket, place.key.as_str(), place.initiated_ms, upload))?.is_none() {
            seen.report_problem(format!("upload {upload} is missing from the table of uploads"));
        }
    }
    Ok(())
}

fn deleted(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let mut by_time = rows.under(&key::table(Table::DeletedAt)).count() as u64;
    for row in rows.under(&key::table(Table::Deleted)) {
        let (suffix, value) = row?;
        let (leaving, object) = read(&suffix, record::decode_deleted(&value))?;
        let name = key::read_version_key(&suffix).ok_or(IndexError::Corrupt { table: Table::Deleted as u8 })?;
        let bucket = key::read_bucket(&suffix).ok_or(IndexError::Corrupt { table: Table::Deleted as u8 })?;
        let schedule = if leaving.in_history {
            key::history::retained(bucket, leaving.since_ms, &name, object.summary.seq)
        } else {
            by_time = by_time.saturating_sub(1);
            key::deleted_at(leaving.since_ms, bucket, &name, object.summary.seq)
        };
        if rows.get(&schedule)?.is_none() {
            seen.report_problem(format!("deleted object {} is not scheduled to be purged", object.summary.seq));
        }
    }
    if by_time > 0 {
        seen.report_problem(format!("{by_time} objects are scheduled to be purged but do not exist"));
    }
    let counted: RetainedUsage = rows.record(&key::table(Table::Kept))?.unwrap_or_default();
    if counted != seen.kept {
        let kept = seen.kept;
        seen.report_problem(format!(
            "the counters of deleted objects are {counted:?}, but the rows add up to {kept:?}"
        ));
    }
    Ok(())
}

fn histories(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::History as u8 };
    let states: BTreeMap<_, _> = history::states(rows, None)?.into_iter().collect();
    let mut scheduled = 0;
    let mut newest = 0;
    for row in rows.under(&key::table(Table::History)) {
        let (suffix, _) = row?;
        let bucket = key::read_bucket(&suffix).ok_or_else(corrupt)?;
        let row = key::history::read(&suffix).ok_or_else(corrupt)?;
        if states.get(&bucket).and_then(|history| history.oldest_ms).is_none_or(|oldest_ms| oldest_ms > row.time_ms) {
            seen.report_problem(format!("the history of bucket {bucket} has a row that is not scheduled to be erased"));
        }
        if row.retained.is_some() {
            scheduled += 1;
            continue;
        }
        match rows.record::<LastChange>(&key::history::last_change(bucket, &row.key))? {
            Some(last) if last.time_ms >= row.time_ms => newest += usize::from(last.time_ms == row.time_ms),
            _ => seen.report_problem(format!("bucket {bucket} has a change after the last one of its key")),
        }
    }

    if scheduled != seen.held {
        seen.report_problem(format!("histories hold {} objects, but schedule {scheduled}", seen.held));
    }
    if rows.under(&key::table(Table::LastChanges)).count() != newest {
        seen.report_problem("the last change of a key is missing from its history".to_owned());
    }
    let mut counters: BTreeMap<_, _> = states.into_iter().map(|(bucket, history)| (bucket, history.usage)).collect();
    counters.retain(|_, counted| *counted != HistoryUsage::default());
    if counters != seen.histories {
        let problem =
            format!("the counters of histories are {counters:?}, but the rows add up to {:?}", seen.histories);
        seen.report_problem(problem);
    }
    Ok(())
}

fn blobs(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let mut named = std::mem::take(&mut seen.named);
    let mut coded = BTreeMap::new();
    for row in rows.under(&key::table(Table::Blobs)) {
        let (suffix, value) = row?;
        let id = BlobId(key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?);
        let row: BlobRow = read(&suffix, record::decode(&value))?;
        coding::recount(&mut coded, None, Some(row));
        let names = named.remove(&id).unwrap_or(0);
        if names != row.references {
            seen.report_problem(format!(
                "blob {id} has {names} references, but its reference count is {}",
                row.references
            ));
        }
        let trash = row.trashed_ms.map(|at_ms| rows.get(&key::timed(Table::Trash, at_ms, id.0)));
        let in_trash = trash.transpose()?.flatten().is_some();
        if in_trash != (row.references == 0) {
            seen.report_problem(format!(
                "blob {id} has {} references but is {}in the trash",
                row.references,
                if in_trash { "" } else { "not " }
            ));
        }
    }
    for blob in named.keys() {
        seen.report_problem(format!("blob {blob} is referenced but has no row"));
    }
    let ShardCoding { seats, coded: counted, .. } = rows.record(&key::table(Table::Coding))?.unwrap_or_default();
    if counted != coded {
        seen.report_problem(format!("the counters of coded blobs are {counted:?}, but the rows add up to {coded:?}"));
    }
    if seats.is_empty() && !coded.is_empty() {
        seen.report_problem("blobs are coded, but no member has a seat".to_owned());
    }
    Ok(())
}

fn bodies(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let mut inline = std::mem::take(&mut seen.inline);
    let mut unnamed = BTreeSet::new();
    for row in rows.range(KeySpace::Bodies, &[], &[]) {
        let (suffix, value) = row?;
        let number = key::read_number(&suffix).ok_or(IndexError::Corrupt { table: Table::Bodies as u8 })?;
        match inline.remove(&number) {
            Some(len) if len == value.len() as u64 => {}
            Some(len) => {
                seen.report_problem(format!("inline body {number} has {} bytes instead of {len}", value.len()))
            }
            None => drop(unnamed.insert(number)),
        }
    }
    for number in unnamed {
        seen.report_problem(format!("inline body {number} is not referenced"));
    }
    for number in inline.keys() {
        seen.report_problem(format!("inline body {number} is referenced but missing"));
    }
    Ok(())
}

fn usage(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let mut usage = std::mem::take(&mut seen.usage);
    for row in rows.under(&key::table(Table::Usage)) {
        let (suffix, value) = row?;
        let bucket = BucketId(key::read_number(&suffix).ok_or(IndexError::Corrupt { table: Table::Usage as u8 })?);
        let counted: Usage = read(&suffix, record::decode(&value))?;
        let there = usage.remove(&bucket).unwrap_or_default();
        if counted != there {
            seen.report_problem(format!(
                "bucket {bucket}: the counters are {counted:?}, but the rows add up to {there:?}"
            ));
        }
    }
    for (bucket, there) in usage {
        seen.report_problem(format!("bucket {bucket}: there are no counters, but the rows add up to {there:?}"));
    }
    Ok(())
}

fn feeds(rows: GroupRows<'_>, seen: &mut CrossReferences) -> Result<(), IndexError> {
    let mut counters = BTreeMap::new();
    for row in rows.under(&key::table(Table::Feeds)) {
        let bucket = key::read_bucket(&row?.0).ok_or(IndexError::Corrupt { table: Table::Feeds as u8 })?;
        let feed = Feed::load(rows, bucket)?.unwrap_or_default();
        counters.insert((bucket, None), feed.extent.stored);
        counters.extend(feed.readers.parked.iter().map(|(reader, parked)| ((bucket, Some(*reader)), *parked)));
    }
    counters.retain(|_, counted| *counted != Amount::default());
    if counters != seen.feeds {
        let problem = format!("the counters of feeds are {counters:?}, but the rows add up to {:?}", seen.feeds);
        seen.report_problem(problem);
    }
    Ok(())
}
