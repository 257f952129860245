//! Restores a group's rows from a backup into another cluster. Rows of all tables are copied unchanged, except for:
//!
//! - the membership, the cluster's identity and the applied position, which are replaced;
//! - change feeds, which get a gap for the lost time;
//! - replication, which is suspended;
//! - erasure coding: a backup holds whole blobs, so seats and codes are dropped, and only the switch stays;
//! - quota shares, which the new cluster distributes itself;
//! - the credentials of remotes, which are removed so that a test restore cannot reach production stores or targets.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::id::{BlobId, BucketId, GroupId};
use holdfast_wire::migration::Migration;
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::Remotes;

use super::chunk::{self, ChunkRow};
use super::engine::KeySpace;
use super::feed::Feed;
use super::key::{self, Table};
use super::record::{self, ApplyProgress, BlobRow, RootRecord, ShardRecord};
use super::rows::read;
use super::{Index, IndexError, Installer, replication};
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

/// Installs rows from a backup into an empty index.
pub struct Transplant {
    installer: Installer,
    progress: Option<ApplyProgress>,
    /// Held back until the new position is known.
    feeds: BTreeMap<BucketId, Feed>,
}

impl Transplant {
    /// Starts a restore into `index`, which must not be in use yet.
    pub fn new(index: &Index) -> Self {
        Self { installer: index.install(), progress: None, feeds: BTreeMap::new() }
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
                let row = BlobRow { k: CodeWidth::COPIES, ..read(&suffix, record::decode(&value))? };
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&row));
            } else if let Some(table @ (Table::Feeds | Table::Cursors)) = Table::of(&suffix) {
                let feed = self.feeds.entry(key::read_bucket(&suffix).ok_or(IndexError::BrokenSnapshot)?).or_default();
                match table {
                    Table::Feeds => feed.extent = read(&suffix, record::decode(&value))?,
                    _ => feed.readers = read(&suffix, record::decode(&value))?,
                }
            } else if !matches!(Table::of(&suffix), Some(Table::Membership | Table::Allowances | Table::Coding)) {
                chunk::put_row(&mut kept, space, &suffix, &value);
            }
        }
        self.installer.push(kept.freeze())
    }

    /// The format version that the rows received so far require.
    pub fn format(&self) -> u8 {
        self.installer.format()
    }

    /// Durably activates the rows and returns the new position. `start` maps the backup's log index to the new one, and
    /// `members` encodes the new membership.
    ///
    /// # Errors
    /// [`IndexError::BrokenSnapshot`] if the rows are incomplete.
    pub fn finish(
        mut self,
        start: impl FnOnce(u64) -> u64,
        members: impl FnOnce(Position) -> Bytes,
    ) -> Result<Position, IndexError> {
        let Some(ApplyProgress { position: Some(cut), hash }) = self.progress else {
            return Err(IndexError::BrokenSnapshot);
        };
        let position = Position { index: start(cut.index), ..cut };
        let applied = record::encode(&ApplyProgress { position: Some(position), hash });
        let mut last = chunk::begin(applied.len());
        let membership = record::encode_opaque(&members(position));
        for (suffix, value) in self.feeds.into_iter().flat_map(|(id, feed)| feed.restored(position.index).rows(id)) {
            chunk::put_row(&mut last, KeySpace::Records, &suffix, &value);
        }
        chunk::put_row(&mut last, KeySpace::Records, &key::table(Table::Membership), &membership);
        chunk::put_row(&mut last, KeySpace::Records, &key::table(Table::Applied), &applied);
        self.installer.push(last.freeze())?;
        self.installer.finish()?;
        Ok(position)
    }
}
