//! Finds the place in the hash space of rows that arrive as a stream, such as those of a backup.

use bytes::Bytes;
use holdfast_wire::object::PieceSource;

use super::owner::{Placements, RowOwner};
use crate::index::engine::{Durability, Engine, KeySpace, MemoryEngine, Mutation};
use crate::index::key::{PREFIX, Table};
use crate::index::rows::GroupRows;
use crate::index::tally::Tally;
use crate::index::{IndexError, chunk};

const CONTEXT_PREFIX: [u8; PREFIX] = [0; PREFIX];
/// The size of a blob's or an inline body's own row, without the body.
const PIECE_ROW_BYTES: u64 = 48;

/// The space that a row takes, with the data that it references.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWeight {
    /// The hash of its object key; `None` if every part of the shard may need the row.
    pub point: Option<u64>,
    /// The bytes in the index, including inline bodies.
    pub index_bytes: u64,
    /// The length of each blob.
    pub blobs: Vec<u64>,
}

/// Locates the rows of one shard, which must come in key order.
#[derive(Default)]
pub struct RowLocator {
    /// The buckets and the open uploads. They precede all rows whose place depends on them.
    context: MemoryEngine,
    placements: Placements,
}

impl RowLocator {
    pub(super) fn locate(&mut self, suffix: &[u8], value: &Bytes) -> Result<(RowOwner, Tally), IndexError> {
        if matches!(Table::of(suffix), Some(Table::Buckets | Table::Gone | Table::UploadIds)) {
            // A slice would keep its whole chunk in memory.
            let (key, value) = ([&CONTEXT_PREFIX[..], suffix].concat(), Bytes::copy_from_slice(value));
            self.context.write(vec![Mutation::Put(KeySpace::Records, key, value)], Durability::Synced)?;
        }
        let rows = GroupRows::new(&self.context, CONTEXT_PREFIX);
        Ok((self.placements.home(rows, suffix, value)?, Tally::of(rows, suffix, value)?))
    }

    /// Passes the weight of each of a chunk's rows to `visit`. Returns `false` once only inline bodies follow, which
    /// have been counted with their objects.
    pub fn weigh(&mut self, chunk: Bytes, mut visit: impl FnMut(RowWeight)) -> Result<bool, IndexError> {
        for row in chunk::rows(chunk)? {
            let (space, suffix, value) = row?;
            if space == KeySpace::Bodies {
                return Ok(false);
            }
            let (owner, tally) = self.locate(&suffix, &value)?;
            let point = match owner {
                RowOwner::Point(point) => Some(point),
                RowOwner::Both | RowOwner::Parent => None,
                RowOwner::Each => continue,
            };
            let (mut index_bytes, mut blobs) = ((PREFIX + suffix.len() + value.len()) as u64, Vec::new());
            for piece in tally.pieces {
                index_bytes += PIECE_ROW_BYTES;
                match piece.source {
                    PieceSource::Inline(_) => index_bytes += piece.len,
                    PieceSource::Blob(_) => blobs.push(piece.len),
                }
            }
            visit(RowWeight { point, index_bytes, blobs });
        }
        Ok(true)
    }
}
