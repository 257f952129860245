//! Which half of a shard a row belongs to when the shard is split.

use std::collections::HashMap;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::placement::{self, Placement};

use crate::index::IndexError;
use crate::index::key::{self, Table, What};
use crate::index::record::{self, Finished, UploadPlace};
use crate::index::rows::{Rows, read};
use crate::index::tally;

/// Where a row belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// With its key.
    Point(u64),
    /// In both halves.
    Both,
    /// Where it is: nobody will ask the other half for it.
    Parent,
    /// Each half has a row of its own, which is made anew.
    Each,
}

/// Placements of buckets, which never change.
#[derive(Default)]
pub struct Placements(HashMap<BucketId, Option<Placement>>);

impl Placements {
    /// Where a row of `rows` belongs.
    pub fn home(&mut self, rows: Rows<'_>, suffix: &[u8], value: &Bytes) -> Result<Home, IndexError> {
        let corrupt = || IndexError::Corrupt { table: suffix.first().copied().unwrap_or(0) };
        let Some(table) = Table::of(suffix) else { return Err(corrupt()) };
        let bucket = || key::read_bucket(suffix).ok_or_else(corrupt);
        match table {
            Table::Applied
            | Table::Membership
            | Table::Shard
            | Table::Usage
            | Table::Allowances
            | Table::Kept
            | Table::Split
            | Table::Lineage
            | Table::Blobs => Ok(Home::Each),
            // They come and go at once, or say as little as nothing where they do not belong.
            Table::Buckets
            | Table::Gone
            | Table::Requests
            | Table::Form
            | Table::Reindex
            | Table::FinishedAt
            | Table::Bodies => Ok(Home::Both),
            Table::Trash | Table::Root | Table::Identities | Table::Remotes | Table::Splits | Table::Moves => {
                Ok(Home::Parent)
            }
            Table::Objects | Table::Nulls | Table::KeyStates => {
                let name = suffix.get(key::BEFORE_KEY..).ok_or_else(corrupt)?;
                self.point(rows, bucket()?, name.to_vec())
            }
            Table::Versions | Table::Deleted => {
                self.point(rows, bucket()?, key::read_version_key(suffix).ok_or_else(corrupt)?)
            }
            Table::Uploads => self.point(rows, bucket()?, key::read_upload_key(suffix).ok_or_else(corrupt)?),
            Table::UploadIds => {
                let place: UploadPlace = read(suffix, record::decode(value))?;
                self.point_of(rows, place.bucket, &place.key)
            }
            Table::Parts => {
                let place = tally::upload_of_part(rows, suffix)?;
                self.point_of(rows, place.bucket, &place.key)
            }
            Table::Finished => {
                let finished: Finished = read(suffix, record::decode(value))?;
                self.point_of(rows, finished.bucket, &finished.key)
            }
            Table::DeletedAt | Table::Expiry => {
                let expiry = key::read_expiry(suffix).ok_or_else(corrupt)?;
                match expiry.what {
                    What::Version(name, _) => self.point(rows, expiry.bucket, name),
                    // A promise to look at an upload that may have ended.
                    What::Upload(_) => Ok(Home::Both),
                }
            }
        }
    }

    fn point(&mut self, rows: Rows<'_>, bucket: BucketId, name: Vec<u8>) -> Result<Home, IndexError> {
        let key = String::from_utf8(name).ok().and_then(|name| ObjectKey::try_from(name).ok());
        let key = key.ok_or(IndexError::Corrupt { table: Table::Objects as u8 })?;
        self.point_of(rows, bucket, &key)
    }

    fn point_of(&mut self, rows: Rows<'_>, bucket: BucketId, key: &ObjectKey) -> Result<Home, IndexError> {
        let placement = match self.0.get(&bucket) {
            Some(known) => *known,
            None => {
                let found = placement_of(rows, bucket)?;
                self.0.insert(bucket, found);
                found
            }
        };
        Ok(placement.map_or(Home::Parent, |placement| Home::Point(placement::hash(bucket, placement, key))))
    }
}

/// That of a bucket, or of one that was removed; `None` if that was before such rows told it.
fn placement_of(rows: Rows<'_>, id: BucketId) -> Result<Option<Placement>, IndexError> {
    if let Some(bucket) = rows.record::<Bucket>(&key::bucket(Table::Buckets, id))? {
        return Ok(Some(bucket.placement));
    }
    let gone = rows.get(&key::bucket(Table::Gone, id))?;
    Ok(gone.and_then(|value| record::decode(&value).ok()))
}
