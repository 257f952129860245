//! Finds the entries that reference stored data, and removes them during a restore or salvage.

use std::collections::BTreeSet;

use holdfast_wire::id::{BlobId, BucketId, ObjectKey, UploadId};
use holdfast_wire::object::{Part, Piece, PieceSource, Summary};

use super::engine::{KeySpace, behind};
use super::key::{self, Table};
use super::record::{self, UploadPosition};
use super::rows::{GroupRows, read};
use super::{Index, IndexError, IndexReader, apply};

/// The number of rows that are read from one view and removed in one batch.
const PAGE: usize = if cfg!(test) { 2 } else { 500 };

/// The tables of such entries. Removing a version can make an older one current, so current objects come later.
const TABLES: [Table; 4] = [Table::Versions, Table::Objects, Table::Deleted, Table::UploadIds];

/// An entry that references stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobReference {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub named: ReferenceKind,
}

/// The kinds of entries that reference stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReferenceKind {
    /// A version of an object, current or not.
    Version(Box<Summary>),
    /// A deleted or overwritten object that can still be undeleted.
    Deleted(Box<Summary>),
    /// An open upload, which references data through its parts.
    Upload(UploadId),
}

impl IndexReader {
    /// Finds every entry that references one of `blobs`. Scans all rows.
    pub fn names_of(&self, blobs: &BTreeSet<BlobId>) -> Result<Vec<BlobReference>, IndexError> {
        let wanted = |piece: &Piece| matches!(piece.source, PieceSource::Blob(blob) if blobs.contains(&blob));
        let mut names = Vec::new();
        for table in TABLES {
            for row in self.rows().under(&key::table(table)) {
                let (suffix, value) = row?;
                let (name, pieces) = decode(self.rows(), table, &suffix, &value)?;
                names.extend(pieces.iter().any(wanted).then_some(name));
            }
        }
        Ok(names)
    }
}

impl Index {
    /// Permanently removes every entry for whose bucket and data `chosen` returns `true`, and reports it to `removed`.
    /// It ignores Object Lock and the bucket's state, and scans all rows. No group may be running on the index.
    pub fn remove_where(
        &self,
        now_ms: u64,
        chosen: impl Fn(BucketId, &[Piece]) -> bool,
        mut removed: impl FnMut(BlobReference),
    ) -> Result<(), IndexError> {
        for table in TABLES {
            let mut next = Some(key::table(table));
            while let Some(from) = next.take() {
                let (reader, mut names) = (self.reader(), Vec::new());
                for row in reader.rows().range(KeySpace::Records, &from, &behind(&key::table(table))).take(PAGE) {
                    let (suffix, value) = row?;
                    let (name, pieces) = decode(reader.rows(), table, &suffix, &value)?;
                    names.extend(chosen(name.bucket, &pieces).then_some(name));
                    next = Some([&suffix[..], &[0]].concat());
                }
                if !names.is_empty() {
                    self.edit(now_ms, |draft| names.iter().try_for_each(|name| apply::offline::remove(draft, name)))?;
                    names.into_iter().for_each(&mut removed);
                }
            }
        }
        Ok(())
    }
}

fn decode(
    rows: GroupRows<'_>,
    table: Table,
    suffix: &[u8],
    value: &[u8],
) -> Result<(BlobReference, Vec<Piece>), IndexError> {
    let corrupt = || IndexError::Corrupt { table: table as u8 };
    if table == Table::UploadIds {
        let upload = UploadId(key::read_id(suffix).ok_or_else(corrupt)?);
        let UploadPosition { bucket, key, .. } = read(suffix, record::decode(value))?;
        let mut pieces = Vec::new();
        for row in rows.under(&key::by_upload(Table::Parts, upload)) {
            let (suffix, value) = row?;
            pieces.extend(read::<Part>(&suffix, record::decode(&value))?.pieces);
        }
        return Ok((BlobReference { bucket, key, named: ReferenceKind::Upload(upload) }, pieces));
    }
    let (object, named): (_, fn(_) -> _) = match table {
        Table::Deleted => (read(suffix, record::decode_deleted(value))?.1, ReferenceKind::Deleted),
        _ => (read(suffix, record::decode_object(value))?, ReferenceKind::Version),
    };
    let key = match table {
        Table::Objects => suffix.get(key::BEFORE_KEY..).map(<[u8]>::to_vec),
        _ => key::read_version_key(suffix),
    };
    let key = key.and_then(|key| String::from_utf8(key).ok()?.parse().ok()).ok_or_else(corrupt)?;
    let bucket = key::read_bucket(suffix).ok_or_else(corrupt)?;
    Ok((BlobReference { bucket, key, named: named(Box::new(object.summary)) }, object.detail.pieces))
}
