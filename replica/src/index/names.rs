//! The entries that name stored bytes: finding them, and removing them in a restore or salvage.

use std::collections::BTreeSet;

use holdfast_wire::id::{BlobId, BucketId, ObjectKey, UploadId};
use holdfast_wire::object::{Part, Piece, Source, Summary};

use super::engine::{Space, behind};
use super::key::{self, Table};
use super::record::{self, UploadPlace};
use super::rows::{Rows, read};
use super::{Index, IndexError, Reader, apply};

/// Rows read from one view, and removed in one batch.
const PAGE: usize = if cfg!(test) { 2 } else { 500 };

/// The tables of such entries. Removing a version can make an older one the current object, so current objects come later.
const TABLES: [Table; 4] = [Table::Versions, Table::Objects, Table::Deleted, Table::UploadIds];

/// An entry that names bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// Its bucket.
    pub bucket: BucketId,
    /// Its key.
    pub key: ObjectKey,
    /// Its kind.
    pub named: Named,
}

/// The kinds of entries that name bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Named {
    /// A version of an object, current or not.
    Version(Box<Summary>),
    /// A deleted or overwritten object that can still be undeleted.
    Deleted(Box<Summary>),
    /// An open upload, by its parts.
    Upload(UploadId),
}

impl Reader {
    /// Every entry that names one of `blobs`. Reads every row.
    pub fn names_of(&self, blobs: &BTreeSet<BlobId>) -> Result<Vec<Name>, IndexError> {
        let wanted = |piece: &Piece| matches!(piece.source, Source::Blob(blob) if blobs.contains(&blob));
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
    /// Removes for good every entry for which `chosen` holds, given its bucket and bytes, and reports it to `removed`. Locks
    /// and the bucket's state protect nothing. Reads every row; only for an index on which no group runs.
    pub fn remove_where(
        &self,
        now_ms: u64,
        chosen: impl Fn(BucketId, &[Piece]) -> bool,
        mut removed: impl FnMut(Name),
    ) -> Result<(), IndexError> {
        for table in TABLES {
            let mut next = Some(key::table(table));
            while let Some(from) = next.take() {
                let (reader, mut names) = (self.reader(), Vec::new());
                for row in reader.rows().range(Space::Records, &from, &behind(&key::table(table))).take(PAGE) {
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

fn decode(rows: Rows<'_>, table: Table, suffix: &[u8], value: &[u8]) -> Result<(Name, Vec<Piece>), IndexError> {
    let corrupt = || IndexError::Corrupt { table: table as u8 };
    if table == Table::UploadIds {
        let upload = UploadId(key::read_id(suffix).ok_or_else(corrupt)?);
        let UploadPlace { bucket, key, .. } = read(suffix, record::decode(value))?;
        let mut pieces = Vec::new();
        for row in rows.under(&key::by_upload(Table::Parts, upload)) {
            let (suffix, value) = row?;
            pieces.extend(read::<Part>(&suffix, record::decode(&value))?.pieces);
        }
        return Ok((Name { bucket, key, named: Named::Upload(upload) }, pieces));
    }
    let (object, named): (_, fn(_) -> _) = match table {
        Table::Deleted => (read(suffix, record::decode_deleted(value))?.1, Named::Deleted),
        _ => (read(suffix, record::decode_object(value))?, Named::Version),
    };
    let key = match table {
        Table::Objects => suffix.get(key::BEFORE_KEY..).map(<[u8]>::to_vec),
        _ => key::read_version_key(suffix),
    };
    let key = key.and_then(|key| String::from_utf8(key).ok()?.parse().ok()).ok_or_else(corrupt)?;
    let bucket = key::read_bucket(suffix).ok_or_else(corrupt)?;
    Ok((Name { bucket, key, named: named(Box::new(object.summary)) }, object.detail.pieces))
}
