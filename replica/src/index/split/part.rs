//! Builds one part of a shard from a stream of the shard's rows. A restore splits shards this way, because no node may
//! have room for the whole. Rows and counters are divided as in any other split.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use holdfast_wire::erasure::{CodeWidth, CodedUsage};
use holdfast_wire::history::HistoryState;
use holdfast_wire::id::{BucketId, Epoch};
use holdfast_wire::object::PieceSource;
use holdfast_wire::placement::HashRange;

use super::half::{Half, HalfChanges};
use super::locator::RowLocator;
use crate::index::engine::{Durability, Engine, KeySpace, MemoryEngine};
use crate::index::feed::Feed;
use crate::index::key::{self, PREFIX, Table};
use crate::index::record::{self, BlobRow, RetainedUsage, ShardRecord, Usage};
use crate::index::rows::{GroupRows, read};
use crate::index::{IndexError, chunk};

/// Selects the rows of one hash range, and writes them under a generation that is being installed.
pub(in crate::index) struct PartBuilder {
    engine: Arc<dyn Engine>,
    half: Half,
    locator: RowLocator,
    /// The number of inline bodies that are referenced and have not arrived. Each has a placeholder in the engine.
    awaited_bodies: u64,
    /// The histories of the unsplit shard.
    histories: BTreeMap<BucketId, HistoryState>,
}

impl PartBuilder {
    /// The `first` part keeps the shard's ID, and the rows that belong to no range.
    pub fn new(engine: Arc<dyn Engine>, prefix: [u8; PREFIX], range: HashRange, first: bool) -> Self {
        let half = Half::new(prefix, range, first, false);
        Self { engine, half, locator: RowLocator::default(), awaited_bodies: 0, histories: BTreeMap::new() }
    }

    /// Writes the part's records of a chunk, and returns a chunk with its other rows, for the installer. `code` gives
    /// the code of a blob by its length.
    pub fn push(&mut self, chunk: Bytes, code: impl Fn(u64) -> CodeWidth) -> Result<Bytes, IndexError> {
        let (mut changes, mut rest) = (HalfChanges::default(), chunk::begin(0));
        let (mut referenced, mut bodies) = (Vec::new(), Vec::new());
        for row in chunk::rows(chunk)? {
            let (space, suffix, value) = row?;
            match (space, Table::of(&suffix)) {
                (KeySpace::Bodies, _) => bodies.push((suffix, value)),
                (_, Some(Table::Format)) => chunk::put_row(&mut rest, space, &suffix, &value),
                (_, Some(Table::Histories)) => {
                    let bucket = key::read_bucket(&suffix).ok_or(IndexError::BrokenSnapshot)?;
                    self.histories.insert(bucket, read(&suffix, record::decode(&value))?);
                }
                // The rows of blobs are computed from the references, and a backup has no file of the trash.
                (_, Some(Table::Blobs | Table::Trash)) => {}
                _ => {
                    let (owner, tally) = self.locator.locate(&suffix, &value)?;
                    if self.half.takes(owner) {
                        self.half.enter(&mut changes, &suffix, value, &tally);
                        referenced.extend(tally.pieces);
                    }
                }
            }
        }
        // The half looks up blobs and bodies in the unsplit shard, but their rows come later in the stream.
        let stand_ins = referenced.iter().map(|piece| match piece.source {
            PieceSource::Inline(number) => self.half.mutation(KeySpace::Bodies, &key::body(number), Some(record::MARK)),
            PieceSource::Blob(blob) => {
                let row = BlobRow { references: 1, len: piece.len, trashed_ms: None, k: code(piece.len) };
                self.half.mutation(KeySpace::Records, &key::blob(blob), Some(record::encode(&row)))
            }
        });
        let (whole, prefix) = (MemoryEngine::new(), self.half.prefix);
        whole.write(stand_ins.collect(), Durability::Synced)?;
        self.half.write(&*self.engine, GroupRows::new(&whole, prefix), changes)?;
        self.awaited_bodies += std::mem::take(&mut self.half.arrived).len() as u64;

        for (suffix, value) in bodies {
            let number = key::read_number(&suffix).ok_or(IndexError::BrokenSnapshot)?;
            if GroupRows::new(&*self.engine, prefix).body(number)?.is_some() {
                self.awaited_bodies = self.awaited_bodies.checked_sub(1).ok_or(IndexError::BrokenSnapshot)?;
                chunk::put_row(&mut rest, KeySpace::Bodies, &suffix, &value);
            }
        }
        Ok(rest.freeze())
    }

    /// The part's share of a feed of the unsplit shard.
    pub fn share_of(&self, bucket: BucketId, feed: Feed) -> Feed {
        self.half.share_of(bucket, feed)
    }

    /// Adds the part's range and counters to `rows`, and returns the counters of its coded blobs.
    pub fn finish(self, rows: &mut BytesMut) -> Result<BTreeMap<CodeWidth, CodedUsage>, IndexError> {
        if self.awaited_bodies > 0 {
            return Err(IndexError::Corrupt { table: Table::Bodies as u8 });
        }
        let mut put = |suffix: &[u8], value: Bytes| chunk::put_row(rows, KeySpace::Records, suffix, &value);
        for (bucket, history) in self.histories {
            put(&key::bucket(Table::Histories, bucket), record::encode(&self.half.history_of(bucket, history)));
        }
        let Half { range, usage, kept, coded, .. } = self.half;
        put(&key::table(Table::Shard), record::encode(&ShardRecord { range, epoch: Epoch::default() }));
        for (bucket, usage) in usage.iter().filter(|(_, usage)| **usage != Usage::default()) {
            put(&key::bucket(Table::Usage, *bucket), record::encode(usage));
        }
        if kept != RetainedUsage::default() {
            put(&key::table(Table::Kept), record::encode(&kept));
        }
        Ok(coded)
    }
}
