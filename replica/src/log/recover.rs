//! Recovers a log from its segments.
//!
//! Every batch is synced before the next one is written. A damaged batch is therefore a torn tail, which was never
//! acknowledged, if and only if no later batch follows it. Otherwise synced bytes have changed and the log is corrupt.
//!
//! A torn tail is not overwritten with zeros. Instead the next batch skips one number ([`RecordBody::Resume`]), so the
//! remains of the torn batch can never pass as the next batch or as a later one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;

use super::record::{
    BLOCK, ENTRY_HEAD, GroupCheckpoint, HEADER, Mask, RecordBody, RecordHeader, SegmentStart, VERSION, padded, verify,
};
use super::segment::{self, Segment};
use super::{Corruption, LogError, RecordLocation, newest};
use crate::file::{File, Files, OpenMode};
use crate::position::Position;

/// The size of one read, in bytes.
const WINDOW: usize = 1 << 20;

/// The contents of a log directory.
#[derive(Default)]
pub struct Recovered {
    /// The groups and their entries, first to last.
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    /// Segments that were started, by generation.
    pub segments: BTreeMap<u64, Arc<Segment>>,
    /// Prepared segments that were not started, lowest generation first.
    pub spares: VecDeque<Segment>,
    /// Where the last started segment ends, in bytes.
    pub end: u64,
    /// The last batch in that segment.
    pub batch: u64,
}

/// A group's state as recovered from the log.
#[derive(Default)]
pub struct RecoveredGroup {
    /// The vote and the purge and commit positions. `first` and `last` are kept consistent with the entries.
    pub state: GroupCheckpoint,
    /// The entries and their locations. The location is `None` if the segment no longer exists.
    pub entries: VecDeque<(Position, Option<RecordLocation>)>,
}

impl RecoveredGroup {
    fn last(&self) -> Option<Position> {
        self.entries.back().map(|(position, _)| *position).or(self.state.purged)
    }

    fn set_bounds(&mut self) {
        let after_purged = self.state.purged.map_or(0, |purged| purged.index + 1);
        self.state.first = self.entries.front().map_or(after_purged, |(front, _)| front.index);
        self.state.last = self.last();
    }

    /// Keeps only the entries that follow `applied` without a gap.
    pub fn keep_successors(&mut self, applied: Option<Position>) {
        if let Some(applied) = applied {
            // A lost segment may have replaced these entries.
            let is_replaced = |position: Position| position.index == applied.index && position != applied;
            if self.entries.iter().any(|(position, place)| place.is_some() && is_replaced(*position)) {
                self.entries.clear();
            }
            if self.state.purged < Some(applied) {
                self.purge(applied);
            }
        }

        let present = self.entries.iter().take_while(|(_, place)| place.is_some()).count();
        self.entries.truncate(present);
        self.set_bounds();
    }

    /// Applies the state recorded at the start of a segment. Segments between the previous one and this one may have
    /// been deleted, so the entries that they held are added without a location, and entries that they truncated may
    /// still be present. Neither kind remains at the end of the log: an entry that is still live there has its segment,
    /// whose recorded state makes that entry's index the next one.
    fn restate(&mut self, state: GroupCheckpoint) {
        self.state = state;
        let last = state.last.filter(|last| last.index >= state.first);
        let Some(last) = last else { return self.entries.clear() };
        while self.entries.back().is_some_and(|(back, _)| back.index > last.index) {
            self.entries.pop_back();
        }
        while self.entries.front().is_some_and(|(front, _)| front.index < state.first) {
            self.entries.pop_front();
        }
        if self.entries.front().is_some_and(|(front, _)| front.index > state.first) {
            self.entries.clear();
        }
        let next = self.entries.back().map_or(state.first, |(back, _)| back.index + 1);
        self.entries.extend((next..=last.index).map(|index| (Position { index, ..last }, None)));
        if let Some(back) = self.entries.back_mut().filter(|(back, _)| *back != last) {
            *back = (last, None);
        }
    }

    fn append(&mut self, position: Position, place: RecordLocation) -> bool {
        let follows = match self.last() {
            Some(last) => position.index == last.index + 1,
            None => true,
        };
        self.entries.push_back((position, Some(place)));
        follows
    }

    fn truncate_after(&mut self, keep: Option<Position>) {
        let next = keep.map_or(0, |keep| keep.index + 1);
        while self.entries.back().is_some_and(|(back, _)| back.index >= next) {
            self.entries.pop_back();
        }
        // A segment that no longer exists has replaced this entry.
        if let Some((keep, back)) = keep.zip(self.entries.back_mut())
            && back.0.index == keep.index
            && back.0 != keep
        {
            *back = (keep, None);
        }
    }

    fn purge(&mut self, upto: Position) {
        self.state.purged = Some(upto);
        while self.entries.front().is_some_and(|(front, _)| front.index <= upto.index) {
            self.entries.pop_front();
        }
    }
}

/// Reads pieces of a file through one buffer.
struct Window<'a> {
    file: &'a dyn File,
    len: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl<'a> Window<'a> {
    fn new(segment: &'a Segment) -> Self {
        Self { file: &*segment.file, len: segment.len, start: 0, bytes: Vec::new() }
    }

    /// Reads `len` bytes at `offset`. Returns `None` if the file is too short.
    fn get(&mut self, offset: u64, len: usize) -> io::Result<Option<&[u8]>> {
        if offset + len as u64 > self.len {
            return Ok(None);
        }
        if offset < self.start || offset + len as u64 > self.start + self.bytes.len() as u64 {
            let count = (len.max(WINDOW) as u64).min(self.len - offset) as usize;
            // Not `resize`, which writes byte by byte in unoptimised builds.
            if self.bytes.len() != count {
                self.bytes = vec![0; count];
            }
            self.start = offset;
            self.file.read_direct_at(&mut self.bytes, offset)?;
        }
        let from = (offset - self.start) as usize;
        Ok(Some(&self.bytes[from..from + len]))
    }

    fn record(&mut self, offset: u64, mask: Mask) -> io::Result<Option<(RecordHeader, RecordBody)>> {
        let header = self.get(offset, HEADER)?.and_then(RecordHeader::peek);
        let Some(header) = header else { return Ok(None) };
        Ok(self.get(offset, HEADER + header.len)?.and_then(|bytes| verify(bytes, mask)))
    }
}

/// One intact batch.
struct RecoveredBatch {
    number: u64,
    records: Vec<(GroupId, RecordBody, RecordLocation)>,
    end: u64,
}

/// The batch at `offset` if all of it is intact.
fn batch(window: &mut Window<'_>, segment: &Segment, mut offset: u64) -> io::Result<Option<RecoveredBatch>> {
    let mut found: Option<RecoveredBatch> = None;
    loop {
        let Some((header, body)) = window.record(offset, segment.mask)? else { return Ok(None) };
        let batch = found.get_or_insert_with(|| RecoveredBatch { number: header.batch, records: Vec::new(), end: 0 });
        if header.batch != batch.number {
            return Ok(None);
        }
        let payload = header.len.saturating_sub(ENTRY_HEAD);
        let place = RecordLocation { generation: segment.generation, offset: offset as u32, len: payload as u32 };
        batch.records.push((header.group, body, place));
        offset += (HEADER + header.len) as u64;
        if header.last {
            batch.end = padded(offset);
            return Ok(found);
        }
    }
}

/// Whether a batch with a number above `number` begins at or after `from`.
fn later(window: &mut Window<'_>, segment: &Segment, from: u64, number: u64) -> io::Result<bool> {
    let mut offset = from;
    while offset + BLOCK <= segment.len {
        if let Some((header, _)) = window.record(offset, segment.mask)?
            && header.batch > number
        {
            return Ok(true);
        }
        offset += BLOCK;
    }
    Ok(false)
}

/// Opens all segments in `dir`, oldest first.
fn open_segments(files: &dyn Files, dir: &Path, salt: u64, mode: OpenMode) -> io::Result<VecDeque<Segment>> {
    let open = |generation| {
        let segment = Segment::open(files, dir, generation, salt, mode)?;
        segment.file.forget_cached().map(|()| segment)
    };
    segment::generations(files, dir)?.into_iter().map(open).collect()
}

/// Reads every intact batch that is left of an incomplete log. Entries may lack their locations.
pub fn remains(files: &dyn Files, dir: &Path, salt: u64) -> Result<Recovered, LogError> {
    let io = |source| LogError::Io { dir: dir.to_owned(), source };
    let mut replay = Replay { accepts_gaps: true, ..Replay::default() };
    for segment in open_segments(files, dir, salt, OpenMode::Read).map_err(io)? {
        let mut window = Window::new(&segment);
        if replay.is_started(&segment, &mut window).map_err(io)? {
            replay.segment(&segment, &mut window).map_err(|error| error.at(dir, &segment.path))?;
            replay.done.segments.insert(segment.generation, Arc::new(segment));
        }
    }
    Ok(replay.done)
}

/// [`or_create`] or [`existing`].
pub type Recovery = fn(&dyn Files, &Path, u64, OpenMode) -> Result<Recovered, LogError>;

/// Reads a log that may be new.
pub fn or_create(files: &dyn Files, dir: &Path, salt: u64, mode: OpenMode) -> Result<Recovered, LogError> {
    files.create_dir_all(dir).map_err(|source| LogError::Io { dir: dir.to_owned(), source })?;
    recover(files, dir, salt, mode)
}

/// Reads a log that has been opened before, and therefore has a started segment.
pub fn existing(files: &dyn Files, dir: &Path, salt: u64, mode: OpenMode) -> Result<Recovered, LogError> {
    let recovered = recover(files, dir, salt, mode)?;
    if recovered.segments.is_empty() { Err(LogError::Absent { dir: dir.to_owned() }) } else { Ok(recovered) }
}

fn recover(files: &dyn Files, dir: &Path, salt: u64, mode: OpenMode) -> Result<Recovered, LogError> {
    let io = |source| LogError::Io { dir: dir.to_owned(), source };
    let mut all = open_segments(files, dir, salt, mode).map_err(io)?;

    let mut replay = Replay::default();
    while let Some(segment) = all.pop_front() {
        let mut window = Window::new(&segment);
        let started = replay.is_started(&segment, &mut window).map_err(io)?;
        if !started {
            // The segment was never started, or its first batch was torn. Nothing valid can follow it.
            all.push_front(segment);
            break;
        }
        match replay.segment(&segment, &mut window) {
            Err(RecoveryError::Previous(..)) if PlantedBug::CorruptAsTorn.is_planted() => {
                drop(window);
                all.push_front(segment);
                break;
            }
            replayed => replayed.map_err(|error| error.at(dir, &segment.path))?,
        }
        replay.done.segments.insert(segment.generation, Arc::new(segment));
    }
    if !PlantedBug::CorruptAsTorn.is_planted() {
        if let Some((segment, offset, what)) = replay.tail(&all).map_err(io)? {
            return Err(LogError::Corrupt { segment, offset, what });
        }
        if let Some(newest) = newest::read(files, dir).map_err(io)?
            && replay.done.segments.keys().all(|started| *started < newest)
            && !PlantedBug::LogLossUnnoticed.is_planted()
        {
            return Err(LogError::Corrupt { segment: segment::path(dir, newest), offset: 0, what: Corruption::Gone });
        }
    }

    let mut recovered = replay.done;
    recovered.batch = replay.batch;
    recovered.end = replay.end;
    recovered.spares = all;
    let last = recovered.segments.values().next_back().map_or(PathBuf::new(), |segment| segment.path.clone());
    for (id, group) in &mut recovered.groups {
        group.set_bounds();
        if let Some((position, _)) = group.entries.iter().find(|(_, place)| place.is_none()) {
            let what = Corruption::Missing { group: *id, index: position.index };
            return Err(LogError::Corrupt { segment: last, offset: recovered.end, what });
        }
    }
    Ok(recovered)
}

enum RecoveryError {
    Io(io::Error),
    Corrupt(u64, Corruption),
    Previous(PathBuf, u64),
    Version(u32),
}

impl RecoveryError {
    fn at(self, dir: &Path, segment: &Path) -> LogError {
        let segment = segment.to_owned();
        match self {
            RecoveryError::Io(source) => LogError::Io { dir: dir.to_owned(), source },
            RecoveryError::Corrupt(offset, what) => LogError::Corrupt { segment, offset, what },
            RecoveryError::Previous(segment, offset) => LogError::Corrupt { segment, offset, what: Corruption::End },
            RecoveryError::Version(found) => LogError::Version { segment, found, known: VERSION },
        }
    }
}

impl From<io::Error> for RecoveryError {
    fn from(error: io::Error) -> Self {
        RecoveryError::Io(error)
    }
}

#[derive(Default)]
struct Replay {
    done: Recovered,
    batch: u64,
    end: u64,
    accepts_gaps: bool,
}

impl Replay {
    fn is_started(&self, segment: &Segment, window: &mut Window<'_>) -> io::Result<bool> {
        let first = batch(window, segment, 0)?;
        Ok(first.is_some_and(|first| first.number > self.batch && matches!(first.records[0].1, RecordBody::Start(_))))
    }

    /// Replays one started segment up to the first batch that is not intact.
    fn segment(&mut self, segment: &Segment, window: &mut Window<'_>) -> Result<(), RecoveryError> {
        let mut offset = 0;
        while let Some(found) = batch(window, segment, offset)? {
            let first = found.records[0].1;
            let skip = if first == RecordBody::Resume { 2 } else { 1 };
            match first {
                RecordBody::Start(start) if offset == 0 => self.start(segment, start)?,
                _ if offset == 0 || found.number != self.batch + skip => break,
                _ => {}
            }
            self.apply(found.records).map_err(|()| RecoveryError::Corrupt(offset, Corruption::Order))?;
            self.batch = found.number;
            offset = found.end;
        }
        self.end = offset;
        Ok(())
    }

    /// Checks a segment against the one before it.
    fn start(&self, segment: &Segment, start: SegmentStart) -> Result<(), RecoveryError> {
        if start.version > VERSION {
            return Err(RecoveryError::Version(start.version));
        }
        if self.accepts_gaps {
            return Ok(());
        }
        if start.len > segment.len {
            return Err(RecoveryError::Corrupt(segment.len, Corruption::Short));
        }
        // Segments in between may have been released, so the predecessor is checked only if it still exists.
        if let Some((&generation, previous)) = self.done.segments.last_key_value()
            && generation == start.previous
            && (start.previous_end, start.previous_batch) != (self.end, self.batch)
        {
            return Err(RecoveryError::Previous(previous.path.clone(), self.end));
        }
        Ok(())
    }

    fn apply(&mut self, records: Vec<(GroupId, RecordBody, RecordLocation)>) -> Result<(), ()> {
        let groups = &mut self.done.groups;
        if let RecordBody::Start(_) = records[0].1 {
            // A new segment lists every existing group.
            let named = records.iter().filter(|(_, body, _)| matches!(body, RecordBody::Restated(_)));
            let named = named.map(|(id, _, _)| *id).collect::<BTreeSet<_>>();
            groups.retain(|id, _| named.contains(id));
        }
        for (id, body, place) in records {
            match body {
                RecordBody::Start(_) | RecordBody::Mark | RecordBody::Resume => continue,
                RecordBody::Forget => {
                    groups.remove(&id);
                    continue;
                }
                _ => {}
            }
            let group = groups.entry(id).or_default();
            let sound = match body {
                RecordBody::Restated(state) => {
                    group.restate(state);
                    true
                }
                RecordBody::Entry(position) => group.append(position, place),
                RecordBody::Ballot(ballot) => {
                    group.state.ballot = Some(ballot);
                    true
                }
                RecordBody::Truncate(keep) => {
                    group.truncate_after(keep);
                    true
                }
                RecordBody::Purge(upto) => {
                    group.purge(upto);
                    true
                }
                RecordBody::Committed(committed) => {
                    group.state.committed = committed;
                    true
                }
                RecordBody::Start(_) | RecordBody::Forget | RecordBody::Mark | RecordBody::Resume => true,
            };
            if !sound {
                return Err(());
            }
        }
        Ok(())
    }

    /// If a batch follows the torn one, the log is corrupt. Returns the location and kind of the damage in that case.
    fn tail(&self, unstarted: &VecDeque<Segment>) -> io::Result<Option<(PathBuf, u64, Corruption)>> {
        let torn = self.batch + 1;
        if let Some(segment) = self.done.segments.values().next_back()
            && later(&mut Window::new(segment), segment, self.end, torn)?
        {
            return Ok(Some((segment.path.clone(), self.end, Corruption::Damaged)));
        }
        for (position, segment) in unstarted.iter().enumerate() {
            // The first batch after a restart skips a number, also if it starts a segment.
            let mut window = Window::new(segment);
            let follows_end = |(header, body): (RecordHeader, RecordBody)| {
                matches!(body, RecordBody::Start(start) if start.previous_batch == self.batch)
                    && header.batch == torn + 1
            };
            let is_first_after_restart = position == 0 && window.record(0, segment.mask)?.is_some_and(follows_end);
            if later(&mut window, segment, 0, torn + u64::from(is_first_after_restart))? {
                let first = &unstarted[0];
                let is_blank =
                    Window::new(first).get(0, BLOCK as usize)?.is_none_or(|block| block.iter().all(|byte| *byte == 0));
                let what = if is_blank { Corruption::Short } else { Corruption::Damaged };
                return Ok(Some((first.path.clone(), 0, what)));
            }
        }
        Ok(None)
    }
}
