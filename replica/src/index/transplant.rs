//! A group's rows on their way through a backup into another cluster: carried as they are, whatever tables there are,
//! but for the rows that say whose they are: who the members are, what the cluster is, how far was applied; for shares of
//! quotas, which the new cluster hands out itself; and for keys of other stores: a trial must not write into what is real.

use bytes::Bytes;
use holdfast_wire::elsewhere::Remotes;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::moving::Move;
use holdfast_wire::placement::HashRange;

use super::chunk::{self, Row};
use super::engine::Space;
use super::key::{self, Table};
use super::record::{self, BlobRow, Progress, Root, Shard};
use super::rows::read;
use super::{Index, IndexError, Installer};
use crate::position::Position;

/// The blobs that rows of a chunk name, with their bytes.
pub fn blobs(chunk: &Bytes) -> Result<Vec<(BlobId, u64)>, IndexError> {
    let mut blobs = Vec::new();
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        if space == Space::Records && suffix[0] == Table::Blobs as u8 {
            let id = key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?;
            let row: BlobRow = read(&suffix, record::decode(&value))?;
            if row.references > 0 {
                blobs.push((BlobId(id), row.len));
            }
        }
    }
    Ok(blobs)
}

/// The form of stored data that rows of a chunk say they need, if they do.
pub fn form(chunk: &Bytes) -> Result<Option<u8>, IndexError> {
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        if space == Space::Records && suffix[..] == key::table(Table::Form)[..] {
            return read(&suffix, record::decode(&value)).map(Some);
        }
    }
    Ok(None)
}

/// What a group's rows say of the hash space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ranges {
    /// What the shard holds.
    Held(HashRange),
    /// What root's map gives to each shard.
    Given(Vec<(GroupId, HashRange)>),
}

/// What rows of a chunk say of the hash space, if they do.
pub fn ranges(chunk: &Bytes) -> Result<Option<Ranges>, IndexError> {
    for row in chunk::rows(chunk.clone())? {
        let (space, suffix, value) = row?;
        let is = |table| space == Space::Records && suffix[..] == key::table(table)[..];
        if is(Table::Shard) {
            let shard: Shard = read(&suffix, record::decode(&value))?;
            return Ok(Some(Ranges::Held(shard.range)));
        }
        if is(Table::Root) {
            let root: Root = read(&suffix, record::decode(&value))?;
            let given = root.layout.map.shards().filter_map(|place| Some((place.group, place.range?)));
            return Ok(Some(Ranges::Given(given.collect())));
        }
    }
    Ok(None)
}

/// Rows on their way into an empty index.
pub struct Transplant {
    installer: Installer,
    progress: Option<Progress>,
}

impl Transplant {
    /// Into `index`, which nobody uses yet.
    pub fn new(index: &Index) -> Self {
        Self { installer: index.install(), progress: None }
    }

    /// Takes a chunk; `change` alters root's own state, where it comes by.
    pub fn push(&mut self, chunk: Bytes, change: &mut dyn FnMut(&mut Root)) -> Result<(), IndexError> {
        let mut kept = chunk::begin(chunk.len());
        for row in chunk::rows(chunk)? {
            let (space, suffix, value): Row = row?;
            let is = |table| space == Space::Records && suffix[..] == key::table(table)[..];
            if is(Table::Applied) {
                self.progress = Some(read(&suffix, record::decode(&value))?);
            } else if is(Table::Root) {
                let mut root: Root = read(&suffix, record::decode(&value))?;
                change(&mut root);
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&root));
            } else if is(Table::Remotes) {
                let mut remotes: Remotes = read(&suffix, record::decode(&value))?;
                remotes.stores.values_mut().for_each(|remote| remote.sealed.clear());
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&remotes));
            } else if space == Space::Records && suffix[0] == Table::Moves as u8 {
                let mut moving: Move = read(&suffix, record::decode(&value))?;
                moving.start_over();
                chunk::put_row(&mut kept, space, &suffix, &record::encode(&moving));
            } else if !is(Table::Membership) && !(space == Space::Records && suffix[0] == Table::Allowances as u8) {
                chunk::put_row(&mut kept, space, &suffix, &value);
            }
        }
        self.installer.push(kept.freeze())
    }

    /// The form of stored data that the rows taken so far need.
    pub fn form(&self) -> u8 {
        self.installer.form()
    }

    /// Puts the rows in force, on disk when this returns, at the log index that `start` gives for that of the cut and
    /// with the membership that `members` encodes. Returns the new position.
    ///
    /// # Errors
    /// [`IndexError::BrokenSnapshot`] when the rows have no end.
    pub fn finish(
        mut self,
        start: impl FnOnce(u64) -> u64,
        members: impl FnOnce(Position) -> Bytes,
    ) -> Result<Position, IndexError> {
        let Some(Progress { position: Some(cut), hash }) = self.progress else {
            return Err(IndexError::BrokenSnapshot);
        };
        let position = Position { index: start(cut.index), ..cut };
        let applied = record::encode(&Progress { position: Some(position), hash });
        let mut last = chunk::begin(applied.len());
        let membership = record::encode_opaque(&members(position));
        chunk::put_row(&mut last, Space::Records, &key::table(Table::Membership), &membership);
        chunk::put_row(&mut last, Space::Records, &key::table(Table::Applied), &applied);
        self.installer.push(last.freeze())?;
        self.installer.finish()?;
        Ok(position)
    }
}
