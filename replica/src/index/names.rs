//! Finds the entries that reference stored data, and removes them during a restore or salvage.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BlobId, BucketId, ObjectKey, UploadId};
use holdfast_wire::object::{Part, Piece, PieceSource, Summary};

use super::engine::{KeySpace, behind};
use super::key::{self, Table};
use super::record::{self, UploadPosition};
use super::rows::{GroupRows, read};
use super::{Index, IndexError, IndexReader, apply, chunk};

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

impl BlobReference {
    /// `s3://BUCKET/KEY`, followed by the version or the kind of entry if it is not a plain object.
    pub fn describe(&self, bucket: &str) -> String {
        let detail = match &self.named {
            ReferenceKind::Version(summary) if summary.versioned => format!(" (version {})", summary.version()),
            ReferenceKind::Version(_) => String::new(),
            ReferenceKind::Deleted(_) => " (deleted, kept for `undelete` or a rewind)".to_owned(),
            ReferenceKind::Upload(_) => " (open multipart upload)".to_owned(),
        };
        // Keys may contain control characters, and this text ends up on terminals.
        format!("s3://{bucket}/{}{detail}", self.key.as_str().escape_debug())
    }
}

/// An entry in the snapshot of a shard. An open upload has one for each part.
pub struct SnapshotEntry {
    pub reference: BlobReference,
    /// The name of its bucket.
    pub bucket: String,
    /// Whether it is what a GET of its key returns.
    pub is_current: bool,
    pub blobs: Vec<BlobId>,
}

/// Finds the entries in a snapshot without installing it. Rows come in key order, so a bucket precedes its objects and
/// an upload its parts.
#[derive(Default)]
pub struct SnapshotEntries {
    buckets: BTreeMap<BucketId, String>,
    /// By the prefix of the keys of their parts.
    uploads: BTreeMap<Vec<u8>, BlobReference>,
}

impl SnapshotEntries {
    /// Visits the entries of the next chunk.
    pub fn read(&mut self, chunk: Bytes, mut visit: impl FnMut(SnapshotEntry)) -> Result<(), IndexError> {
        for row in chunk::rows(chunk)? {
            let (space, suffix, value) = row?;
            let table = Table::of(&suffix).filter(|_| space == KeySpace::Records);
            let (reference, pieces) = match table {
                Some(table @ (Table::Objects | Table::Versions | Table::Deleted)) => {
                    decode_version(table, &suffix, &value)?
                }
                Some(Table::Parts) => {
                    let upload = suffix.split_last_chunk::<2>().and_then(|(prefix, _number)| self.uploads.get(prefix));
                    let Some(upload) = upload else { continue };
                    (upload.clone(), read::<Part>(&suffix, record::decode(&value))?.pieces)
                }
                Some(Table::UploadIds) => {
                    let (upload, reference) = decode_upload(&suffix, &value)?;
                    self.uploads.insert(key::by_upload(Table::Parts, upload), reference);
                    continue;
                }
                Some(Table::Buckets) => {
                    let bucket: Bucket = read(&suffix, record::decode(&value))?;
                    self.buckets.insert(bucket.id, bucket.name.to_string());
                    continue;
                }
                _ => continue,
            };

            let blob = |piece: &Piece| if let PieceSource::Blob(blob) = piece.source { Some(blob) } else { None };
            let is_marker = matches!(&reference.named, ReferenceKind::Version(summary) if summary.marker);
            visit(SnapshotEntry {
                bucket: self.buckets.get(&reference.bucket).cloned().unwrap_or_else(|| reference.bucket.to_string()),
                is_current: table == Some(Table::Objects) && !is_marker,
                blobs: pieces.iter().filter_map(blob).collect(),
                reference,
            });
        }
        Ok(())
    }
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
    if table != Table::UploadIds {
        return decode_version(table, suffix, value);
    }

    let (upload, reference) = decode_upload(suffix, value)?;
    let mut pieces = Vec::new();
    for row in rows.under(&key::by_upload(Table::Parts, upload)) {
        let (suffix, value) = row?;
        pieces.extend(read::<Part>(&suffix, record::decode(&value))?.pieces);
    }
    Ok((reference, pieces))
}

fn decode_upload(suffix: &[u8], value: &[u8]) -> Result<(UploadId, BlobReference), IndexError> {
    let upload = UploadId(key::read_id(suffix).ok_or(IndexError::Corrupt { table: Table::UploadIds as u8 })?);
    let UploadPosition { bucket, key, .. } = read(suffix, record::decode(value))?;
    Ok((upload, BlobReference { bucket, key, named: ReferenceKind::Upload(upload) }))
}

fn decode_version(table: Table, suffix: &[u8], value: &[u8]) -> Result<(BlobReference, Vec<Piece>), IndexError> {
    let corrupt = || IndexError::Corrupt { table: table as u8 };
    let (object, named): (_, fn(_) -> _) = match table {
        Table::Deleted => (read(suffix, record::decode_deleted(value))?.1, ReferenceKind::Deleted),
        _ => (read(suffix, record::decode_object(value))?, ReferenceKind::Version),
    };
    let key = key::read_object_key(table, suffix).ok_or_else(corrupt)?;
    let bucket = key::read_bucket(suffix).ok_or_else(corrupt)?;
    Ok((BlobReference { bucket, key, named: named(Box::new(object.summary)) }, object.detail.pieces))
}
