//! Restores a group's rows from a backup into another cluster. Rows of all tables are copied unchanged, except for:
//!
//! - the membership, the cluster's identity and the applied position, which are replaced;
//! - change feeds, which get a gap for the lost time;
//! - replication, which is suspended;
//! - erasure coding: a backup holds whole blobs, so seats and codes are those of the new cluster;
//! - splits: one in progress is cancelled, and the lineage is dropped, because no shard inherits another's files;
//! - quota shares, which the new cluster distributes itself;
//! - the credentials of remotes, which are removed so that a test restore cannot reach production stores or targets.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, CodedUsage, ErasureSetting, Seat, ShardCoding};
use holdfast_wire::id::{BlobId, BucketId, GroupId, NodeId};
use holdfast_wire::migration::Migration;
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::Remotes;

use super::chunk::{self, ChunkRow};
use super::engine::KeySpace;
use super::feed::Feed;
use super::key::{self, Table};
use super::record::{self, ApplyProgress, BlobRow, RootRecord, ShardRecord, Splits};
use super::rows::read;
use super::split::PartBuilder;
use super::{Index, IndexError, Installer, coding, replication};
use crate::position::Position;

/// The blobs that a chunk's rows reference, with their lengths.
pub fn blobs(chunk: &Bytes) -> Result<Vec<(BlobId, u64)>, IndexError> {
    let mut blobs = Vec::new();
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        if space == KeySpace::Records && suffix[0] == Table::Blobs as u8 {
            let id = key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?;
            let row: BlobRow = read(&suffix, record::decode(&value))?;
            if row.references > 0 {
                blobs.push((BlobId(id), row.len));
            }
        }
    }
    Ok(blobs)
}

/// The required format version, if the chunk contains that row.
pub fn format(chunk: &Bytes) -> Result<Option<u8>, IndexError> {
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        if space == KeySpace::Records && suffix[..] == key::table(Table::Format)[..] {
            return read(&suffix, record::decode(&value)).map(Some);
        }
    }
    Ok(None)
}

/// The hash ranges that a group's rows record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ranges {
    /// The range of a shard.
    Held(HashRange),
    /// The range that the root group's shard map assigns to each shard.
    Given(Vec<(GroupId, HashRange)>),
}

/// The hash ranges, if the chunk contains a row that records them.
pub fn ranges(chunk: &Bytes) -> Result<Option<Ranges>, IndexError> {
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        let is = |table| space == KeySpace::Records && suffix[..] == key::table(table)[..];
        if is(Table::Shard) {
            let shard: ShardRecord = read(&suffix, record::decode(&value))?;
            return Ok(Some(Ranges::Held(shard.range)));
        }
        if is(Table::Root) {
            let root: RootRecord = read(&suffix, record::decode(&value))?;
            let given = root.layout.map.shards().filter_map(|place| Some((place.group, place.range?)));
            return Ok(Some(Ranges::Given(given.collect())));
        }
    }
    Ok(None)
}

/// Removes the secrets of all stores and targets, so that none is contacted until the operator adds it again.
pub(super) fn without_secrets(mut remotes: Remotes) -> Remotes {
    remotes.stores.values_mut().for_each(|remote| remote.sealed.clear());
    remotes
}

/// How a restored shard keeps its blobs. The default is in copies.
#[derive(Clone, Debug, Default)]
pub struct RestoredCoding {
    /// The seat of every voter.
    pub seats: BTreeMap<NodeId, Seat>,
    /// The length up to which a blob stays in copies.
    pub uncoded_max: u64,
}

impl RestoredCoding {
    fn code(&self, len: u64) -> CodeWidth {
        CodeWidth::for_voters(self.seats.len()).filter(|_| len > self.uncoded_max).unwrap_or(CodeWidth::COPIES)
    }
}

/// Installs rows from a backup into an empty index.
pub struct Transplant {
    installer: Installer,
    progress: Option<ApplyProgress>,
    /// Held back until the new position is known.
    feeds: BTreeMap<BucketId, Feed>,
    coding: RestoredCoding,
    coded: BTreeMap<CodeWidth, CodedUsage>,
    /// Selects the rows if the index gets only a part of the shard.
    part: Option<PartBuilder>,
}

impl Transplant {
    /// Starts a restore into `index`, which must not be in use yet.
    pub fn new(index: &Index) -> Self {
        let (feeds, coding, coded) = Default::default();
        Self { installer: index.install(), progress: None, feeds, coding, coded, part: None }
    }

    /// Records the blobs as coded. The caller has to store the fragments that this calls for.
    pub fn with_coding(self, coding: RestoredCoding) -> Self {
        Self { coding, ..self }
    }

    /// Keeps only the rows of `range`. The `first` part of a shard also gets those that belong to no range.
    pub fn with_range(mut self, index: &Index, range: HashRange, first: bool) -> Self {
        Self { part: Some(PartBuilder::new(index.0.engine.clone(), self.installer.prefix(), range, first)), ..self }
    }

    /// Adds a chunk. If it contains the state of the root group, `change` is applied to that.
    pub fn push(&mut self, chunk: Bytes, change: &mut dyn FnMut(&mut RootRecord)) -> Result<(), IndexError> {
        let mut kept = chunk::begin(chunk.len());
        for row in chunk::rows(chunk)? {
            let (space, suffix, value): ChunkRow = row?;
            let is = |table| space == KeySpace::Records && suffix[..] == key::table(table)[..];
            if is(Table::Applied) {
                self.progress = Some(read(&suffix, record::decode(&value))?);
            } else if is(Table::Root) {
                let mut root: RootRecord = read(&suffix, record::decode(&value))?;
                change(&mut root);
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&root));
            } else if is(Table::Splits) {
                let splits: Splits = read(&suffix, record::decode(&value))?;
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&splits.with(Vec::new())));
            } else if is(Table::Site) {
                let link = replication::suspend_site(read(&suffix, record::decode(&value))?);
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&link));
            } else if matches!(Table::of(&suffix), Some(Table::SiteProgress | Table::SiteStage)) {
                // They describe an exchange of the cluster that is gone.
            } else if is(Table::Remotes) {
                let remotes = without_secrets(read(&suffix, record::decode(&value))?);
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&remotes));
            } else if space == KeySpace::Records && suffix[0] == Table::Migrations as u8 {
                let mut migration: Migration = read(&suffix, record::decode(&value))?;
                migration.start_over();
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&migration));
            } else if space == KeySpace::Records && suffix[0] == Table::Buckets as u8 {
                let mut bucket = read(&suffix, record::decode(&value))?;
                let value = if replication::suspend(&mut bucket) { record::encode(&bucket) } else { value };
                chunk::put_row(&mut kept, space, &suffix, &value);
            } else if space == KeySpace::Records && suffix[0] == Table::Replications as u8 {
                let progress = replication::restored(read(&suffix, record::decode(&value))?);
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&progress));
            } else if space == KeySpace::Records && suffix[0] == Table::Blobs as u8 {
                let mut row: BlobRow = read(&suffix, record::decode(&value))?;
                row.k = if row.references > 0 { self.coding.code(row.len) } else { CodeWidth::COPIES };
                coding::recount(&mut self.coded, None, Some(row));
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&row));
            } else if let Some(table @ (Table::Feeds | Table::Cursors)) = Table::of(&suffix) {
                let feed = self.feeds.entry(key::read_bucket(&suffix).ok_or(IndexError::BrokenSnapshot)?).or_default();
                match table {
                    Table::Feeds => feed.extent = read(&suffix, record::decode(&value))?,
                    _ => feed.readers = read(&suffix, record::decode(&value))?,
                }
            } else if !matches!(
                Table::of(&suffix),
                Some(Table::Membership | Table::Allowances | Table::Coding | Table::Split | Table::Lineage)
            ) {
                chunk::put_row(&mut kept, space, &suffix, &value);
            }
        }
        match &mut self.part {
            Some(part) => self.installer.push(part.push(kept.freeze(), |len| self.coding.code(len))?),
            None => self.installer.push(kept.freeze()),
        }
    }

    /// The format version that the rows received so far require.
    pub fn format(&self) -> u8 {
        self.installer.format()
    }

    /// Durably activates the rows and returns the new position. `start` is the new log index, and `members`
    /// encodes the new membership.
    ///
    /// # Errors
    /// [`IndexError::BrokenSnapshot`] if the rows are incomplete.
    pub fn finish(mut self, start: u64, members: impl FnOnce(Position) -> Bytes) -> Result<Position, IndexError> {
        let Some(ApplyProgress { position: Some(cut), hash }) = self.progress else {
            return Err(IndexError::BrokenSnapshot);
        };
        let position = Position { index: start, ..cut };
        let applied = record::encode(&ApplyProgress { position: Some(position), hash });
        let mut last = chunk::begin(applied.len());
        let membership = record::encode_opaque(&members(position));
        for (id, feed) in self.feeds {
            let feed = match &self.part {
                Some(part) => part.share_of(id, feed),
                None => feed,
            };
            for (suffix, value) in feed.restored(start).rows(id) {
                chunk::put_row(&mut last, KeySpace::Records, &suffix, &value);
            }
        }
        let coded = self.part.map_or(Ok(self.coded), |part| part.finish(&mut last))?;
        if !self.coding.seats.is_empty() {
            let coding = ShardCoding { seats: self.coding.seats, changed: start, coded };
            chunk::put_row(&mut last, KeySpace::Records, &key::table(Table::Coding), &record::encode(&coding));
        }
        chunk::put_row(&mut last, KeySpace::Records, &key::table(Table::Membership), &membership);
        chunk::put_row(&mut last, KeySpace::Records, &key::table(Table::Applied), &applied);
        self.installer.push(last.freeze())?;
        self.installer.finish()?;
        Ok(position)
    }
}

impl Index {
    /// Sets the switch of erasure coding in a restored root group. No group may be running on the index. It is not
    /// durable yet on return.
    pub fn restore_erasure_switch(&self, enabled: bool, now_ms: u64) -> Result<(), IndexError> {
        let changes = self.root().is_some() && self.erasure().enabled != enabled;
        self.edit(now_ms, |draft| {
            if changes {
                draft.put_erasure(ErasureSetting { enabled, since_ms: now_ms });
            }
            Ok(())
        })
    }
}
