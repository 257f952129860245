//! Reads entries from segments and verifies their checksums.

use std::io;

use bytes::Bytes;

use super::memory::PlannedRead;
use super::record::{ENTRY_HEAD, HEADER, RecordBody, entry_bytes, verify};
use super::{LogEntry, LogShared, RecordLocation};
use crate::file::{OpenMode, exhaustion, is_shortage};
use crate::position::Position;

/// Neighboring entries are combined into one read of up to this many bytes.
const SPAN: u64 = 1 << 20;
/// Entries are combined only if at most this many bytes lie between them.
const GAP: u64 = 64 << 10;

/// Where the bytes of a segment come from.
#[derive(Clone, Copy)]
pub enum ReadSource {
    /// The open file, through the page cache.
    OpenFile,
    /// What the device has under the segment's name, which is what the next start would find.
    Device,
}

/// Reads the planned entries. Neighbors in a segment are fetched with one read.
pub(super) fn fetch(planned: Vec<PlannedRead>, log: &LogShared, source: ReadSource) -> io::Result<Vec<LogEntry>> {
    let mut entries = Vec::with_capacity(planned.len());
    let mut stored: Vec<(Position, RecordLocation)> = Vec::new();
    for one in planned {
        match one {
            PlannedRead::Stored(position, place) => {
                if stored.last().is_some_and(|(_, last)| !near(stored[0].1, *last, place)) {
                    span(&stored, log, source, &mut entries)?;
                    stored.clear();
                }
                stored.push((position, place));
            }
            PlannedRead::Cached(entry) => {
                span(&stored, log, source, &mut entries)?;
                stored.clear();
                entries.push(entry);
            }
        }
    }
    span(&stored, log, source, &mut entries)?;
    Ok(entries)
}

fn end(place: RecordLocation) -> u64 {
    u64::from(place.offset) + entry_bytes(place.len as usize)
}

fn near(first: RecordLocation, last: RecordLocation, next: RecordLocation) -> bool {
    next.generation == last.generation
        && u64::from(next.offset) >= end(last)
        && u64::from(next.offset) - end(last) <= GAP
        && end(next) - u64::from(first.offset) <= SPAN
}

fn span(
    stored: &[(Position, RecordLocation)],
    log: &LogShared,
    source: ReadSource,
    entries: &mut Vec<LogEntry>,
) -> io::Result<()> {
    let (Some((_, first)), Some((_, last))) = (stored.first(), stored.last()) else { return Ok(()) };
    let segment = log.segment(first.generation).ok_or_else(|| {
        io::Error::new(io::ErrorKind::NotFound, format!("log segment {:x} no longer exists", first.generation))
    })?;
    let start = u64::from(first.offset);
    let mut bytes = vec![0; (end(*last) - start) as usize];
    match source {
        ReadSource::OpenFile => segment.file.read_exact_at(&mut bytes, start)?,
        ReadSource::Device => {
            exhaustion::retry(|| segment.file.forget_cached())?;
            match log.files.try_open(&segment.path, OpenMode::Read) {
                // A lack of descriptors is no damage. The shared handle allows no direct reads.
                Err(error) if is_shortage(&error) => segment.file.read_exact_at(&mut bytes, start)?,
                opened => opened?.read_direct_at(&mut bytes, start)?,
            }
        }
    }
    let bytes = Bytes::from(bytes);

    // A slice keeps the whole buffer in memory, which may consist mostly of other groups' records.
    let wanted: u64 = stored.iter().map(|(_, place)| entry_bytes(place.len as usize)).sum();
    let is_sparse = 2 * wanted < bytes.len() as u64;
    for (position, place) in stored {
        let from = (u64::from(place.offset) - start) as usize;
        let record = bytes.slice(from..from + entry_bytes(place.len as usize) as usize);
        match verify(&record, segment.mask) {
            Some((_, RecordBody::Entry(found))) if found == *position => {
                let slice = record.slice(HEADER + ENTRY_HEAD..);
                let payload = if is_sparse { Bytes::copy_from_slice(&slice) } else { slice };
                entries.push(LogEntry { position: *position, payload });
            }
            _ => {
                let text = format!("log segment {} is corrupt at byte {}", segment.path.display(), place.offset);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        }
    }
    Ok(())
}
