//! Snapshots of a group: reading its rows in chunks, and installing them in another node's engine.
//!
//! The row of [`Table::Applied`] comes last and exactly once, so a snapshot without it is incomplete. Received rows are
//! written under a new generation, in batches of limited size, and one synced batch then activates that generation. A
//! crash before that batch leaves the old state, and a crash after it leaves the new one.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_wire::id::BlobId;
use holdfast_wire::placement::HashRange;

use super::chunk::{self, put_row};
use super::engine::{Durability, KeySpace, Mutation};
use super::key::{self, PREFIX, Suffix, Table};
use super::pending::SnapshotDifference;
use super::reader::IndexReader;
use super::record::{self, ApplyProgress, ShardRecord};
use super::requests::Requests;
use super::resident::Resident;
use super::rows::{GroupRows, read};
use super::site::ChangeLog;
use super::totals::BlobCount;
use super::{Applied, Index, IndexError, IndexState};
use crate::position::Position;

/// A chunk ends with the row that brings it to this many bytes.
const CHUNK: usize = 1 << 20;
/// Received rows are written in batches of this many bytes.
const BATCH: usize = 1 << 20;

/// A point-in-time view of a group's state.
pub struct IndexSnapshot {
    reader: IndexReader,
    applied: Applied,
}

impl IndexSnapshot {
    pub(super) fn new(reader: IndexReader, applied: Applied) -> Self {
        Self { reader, applied }
    }

    /// The applied state that the snapshot covers.
    pub fn applied(&self) -> &Applied {
        &self.applied
    }

    pub fn reader(&self) -> &IndexReader {
        &self.reader
    }

    /// Reads the rows lazily, in chunks for [`Installer::push`]. The iterator ends after an error.
    pub fn chunks(&self) -> impl Iterator<Item = Result<Bytes, IndexError>> + Send + use<> {
        SnapshotChunks { reader: self.reader.clone(), next: Some((KeySpace::Records, Vec::new())) }
    }
}

struct SnapshotChunks {
    reader: IndexReader,
    /// Where the next chunk starts.
    next: Option<(KeySpace, Suffix)>,
}

impl Iterator for SnapshotChunks {
    type Item = Result<Bytes, IndexError>;

    fn next(&mut self) -> Option<Self::Item> {
        let (space, from) = self.next.take()?;
        Some(self.chunk(space, from))
    }
}

impl SnapshotChunks {
    fn chunk(&mut self, mut space: KeySpace, mut from: Suffix) -> Result<Bytes, IndexError> {
        let applied = key::table(Table::Applied);
        let mut chunk = chunk::begin(CHUNK + (CHUNK >> 2));
        loop {
            for row in self.reader.rows().range(space, &from, &[]) {
                let (suffix, value) = row?;
                if suffix[..] == applied[..] {
                    continue;
                }
                put_row(&mut chunk, space, &suffix, &value);
                if chunk.len() >= CHUNK {
                    let mut from = suffix.to_vec();
                    from.push(0);
                    self.next = Some((space, from));
                    return Ok(chunk.freeze());
                }
            }
            match space {
                KeySpace::Records => (space, from) = (KeySpace::Bodies, Vec::new()),
                KeySpace::Bodies => break,
            }
        }
        if let Some(value) = self.reader.rows().get(&applied)? {
            put_row(&mut chunk, KeySpace::Records, &applied, &value);
        }
        Ok(chunk.freeze())
    }
}

/// A snapshot that is being installed. Dropping it unfinished leaves the group unchanged.
pub struct Installer {
    index: Index,
    generation: u32,
    prefix: [u8; PREFIX],
    batch: Vec<Mutation>,
    batch_bytes: usize,
    applied: Option<Bytes>,
    format: u8,
    range: Option<HashRange>,
    /// The blobs so far; `None` if their rows have to be counted afterwards.
    count: Option<BlobCount>,
    /// `None` if every blob has to be compared with the disk afterwards.
    difference: Option<SnapshotDifference>,
}

impl Installer {
    pub(super) fn new(index: Index, generation: u32) -> Self {
        let prefix = key::generation(index.0.group, generation);
        let count = Some(BlobCount::default());
        Self {
            index,
            generation,
            prefix,
            batch: Vec::new(),
            batch_bytes: 0,
            applied: None,
            format: 1,
            range: None,
            count,
            difference: None,
        }
    }

    /// Spares the new state a comparison with the disk if the group is still at `base` in the end. The files must be those
    /// of that state, except for `suspects`.
    pub fn over(mut self, base: Position, suspects: BTreeSet<BlobId>) -> Self {
        self.difference = Some(SnapshotDifference::new(&self.index, base, suspects));
        self
    }

    /// Adds a chunk. After an error, the installation must be abandoned.
    pub fn push(&mut self, chunk: Bytes) -> Result<(), IndexError> {
        for row in chunk::rows(chunk)? {
            let (space, suffix, value) = row?;
            // No row may follow the final `Applied` row.
            if self.applied.is_some() {
                return Err(IndexError::BrokenSnapshot);
            }
            let bytes = suffix.len() + value.len();
            if space == KeySpace::Records && suffix[..] == key::table(Table::Applied)[..] {
                self.applied = Some(value);
                continue;
            }
            if space == KeySpace::Records && suffix[..] == key::table(Table::Format)[..] {
                self.format = read(&suffix, record::decode(&value))?;
            }
            if space == KeySpace::Records && suffix[..] == key::table(Table::Shard)[..] {
                self.range = Some(read::<ShardRecord>(&suffix, record::decode(&value))?.range);
            }
            if space == KeySpace::Records && suffix.first() == Some(&(Table::Blobs as u8)) {
                let row = key::read_id(&suffix).map(BlobId).zip(record::decode(&value).ok());
                self.count = self.count.zip(row).and_then(|(count, (blob, row))| count.walk(blob, row));
                self.difference =
                    self.difference.take().zip(row).and_then(|(found, (blob, row))| found.add(&self.index, blob, row));
            }
            self.batch_bytes += bytes;
            self.batch.push(Mutation::Put(space, self.whole(&suffix), value));
            if self.batch_bytes >= BATCH {
                self.batch_bytes = 0;
                self.index.0.engine.write(std::mem::take(&mut self.batch), Durability::Buffered)?;
            }
        }
        Ok(())
    }

    /// The prefix of the new generation's keys, for a caller that writes rows itself. The blobs are then counted later.
    pub(super) fn prefix(&mut self) -> [u8; PREFIX] {
        self.count = None;
        self.prefix
    }

    /// The format version that the rows received so far require.
    pub fn format(&self) -> u8 {
        self.format
    }

    /// The shard's range in the rows received so far.
    pub fn range(&self) -> Option<HashRange> {
        self.range
    }

    /// Durably activates the snapshot and returns the group's new applied state.
    pub fn finish(mut self) -> Result<Applied, IndexError> {
        let value = self.applied.take().ok_or(IndexError::BrokenSnapshot)?;
        let applied_key = key::table(Table::Applied);
        self.batch.push(Mutation::Put(KeySpace::Records, self.whole(&applied_key), value));
        self.batch.push(self.index.begin_purge_gap());
        let inner = &self.index.0;
        inner.engine.write(std::mem::take(&mut self.batch), Durability::Buffered)?;
        let mut state = IndexState::load(&*inner.engine, inner.group, self.generation)?;
        if let Some(pool) = inner.bucket_pool.get() {
            pool.share_all(&mut state.resident);
        }
        let requests = Requests::load(GroupRows::new(&*inner.engine, self.prefix))?;
        self.index.replace(
            state,
            requests,
            self.count.map(BlobCount::finish).unwrap_or_default(),
            self.difference.take(),
        )?;
        Ok(self.index.applied())
    }

    fn whole(&self, suffix: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(PREFIX + suffix.len());
        key.extend_from_slice(&self.prefix);
        key.extend_from_slice(suffix);
        key
    }
}

impl Drop for Installer {
    fn drop(&mut self) {
        if self.index.0.state.read().generation != self.generation {
            self.index.0.leftovers.add(self.prefix);
        }
    }
}

impl Index {
    /// Durably activates another generation, and schedules the previous one for removal.
    pub(super) fn replace(
        &self,
        mut state: IndexState,
        requests: Requests,
        count: BlobCount,
        difference: Option<SnapshotDifference>,
    ) -> Result<(), IndexError> {
        let inner = &self.0;
        let mut writer = inner.writer.lock();
        let mut batch =
            vec![Mutation::Put(KeySpace::Records, key::pointer(inner.group), record::encode(&state.generation))];
        let (local, row) = {
            let old = inner.state.read();
            (old.local, difference.and_then(|difference| difference.finish(&old, &state.resident.coding)))
        };
        match row.zip(state.progress.position).filter(|_| count.is_complete()) {
            Some((row, position)) => {
                state.local = local;
                state.local.count = count;
                batch.push(state.local.append(inner.group, position.index, &row));
            }
            None => state.local = local.replaced(state.progress, count),
        }
        batch.push(state.put_local(inner.group));
        inner.engine.write(batch, Durability::Synced)?;
        let old = std::mem::replace(&mut *inner.state.write(), state).generation;
        *inner.requests.write() = requests;
        let halving = inner.halving.lock().take();
        self.give_up(&mut writer, halving);
        inner.leftovers.add(key::generation(inner.group, old));
        Ok(())
    }
}

impl IndexState {
    /// Loads the state from a generation's rows, without its local record.
    pub(super) fn load(
        view: &dyn super::engine::EngineView,
        group: holdfast_wire::id::GroupId,
        generation: u32,
    ) -> Result<Self, IndexError> {
        let rows = GroupRows::new(view, key::generation(group, generation));
        let (progress, membership) = progress(rows)?;
        let resident = Resident::load(rows)?;
        let bucket_changes = ChangeLog::beginning_at(progress.position.map_or(0, |position| position.index));
        Ok(Self {
            generation,
            progress,
            membership,
            resident,
            are_buckets_outdated: false,
            bucket_changes,
            local: Default::default(),
        })
    }
}

fn progress(rows: GroupRows<'_>) -> Result<(ApplyProgress, Bytes), IndexError> {
    let membership = key::table(Table::Membership);
    let members = match rows.get(&membership)? {
        Some(value) => read(&membership, record::decode_opaque(&value))?,
        None => Bytes::new(),
    };
    Ok((rows.record(&key::table(Table::Applied))?.unwrap_or_default(), members))
}
