//! Which half of a shard a row belongs to when the shard is split.

use std::collections::HashMap;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::ParkedChange;
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::placement::{self, Placement};
use holdfast_wire::planted::PlantedBug;

use crate::index::IndexError;
use crate::index::feed::StoredChange;
use crate::index::key::{self, ExpiryKind, Table};
use crate::index::record::{self, FinishedUpload, UploadPosition};
use crate::index::rows::{GroupRows, read};
use crate::index::tally;

/// The destination of a row in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOwner {
    /// The half that owns this hash of the row's object key.
    Point(u64),
    /// Both halves get a copy.
    Both,
    /// The parent, because the child never needs the row.
    Parent,
    /// Each half gets a newly computed row.
    Each,
}

/// A cache of bucket placements, which never change.
#[derive(Default)]
pub struct Placements(HashMap<BucketId, Option<Placement>>);

impl Placements {
    /// Where a row of `rows` belongs.
    pub fn home(&mut self, rows: GroupRows<'_>, suffix: &[u8], value: &Bytes) -> Result<RowOwner, IndexError> {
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
            | Table::Feeds
            | Table::Cursors
            | Table::Histories
            | Table::Coding
            | Table::Blobs => Ok(RowOwner::Each),
            Table::SiteTerm if PlantedBug::TermLostInSplit.is_planted() => Ok(RowOwner::Parent),
            // These rows are added and removed as a whole, or are harmless in the wrong half.
            Table::Buckets
            | Table::Gone
            | Table::Requests
            | Table::Format
            | Table::Reindex
            | Table::ExpirySwitch
            | Table::Resumptions
            | Table::Setbacks
            | Table::AccessSince
            | Table::SiteTerm
            | Table::Timeline
            | Table::FinishedAt
            | Table::Bodies => Ok(RowOwner::Both),
            Table::Trash
            | Table::Activity
            | Table::Root
            | Table::Identities
            | Table::IdentityRows
            | Table::Remotes
            | Table::Splits
            | Table::Migrations
            | Table::Erasure
            | Table::Site
            | Table::SiteProgress
            | Table::SiteStage
            | Table::Witnessed
            | Table::RetiredEras
            | Table::Replications => Ok(RowOwner::Parent),
            Table::History | Table::LastChanges if PlantedBug::HistoryLostInSplit.is_planted() => Ok(RowOwner::Parent),
            Table::History => self.point_of(rows, bucket()?, &key::history::read(suffix).ok_or_else(corrupt)?.key),
            Table::Objects | Table::Nulls | Table::KeyStates | Table::Marks | Table::LastChanges => {
                let name = suffix.get(key::BEFORE_KEY..).ok_or_else(corrupt)?;
                self.point(rows, bucket()?, name.to_vec())
            }
            Table::Versions | Table::Deleted => {
                self.point(rows, bucket()?, key::read_version_key(suffix).ok_or_else(corrupt)?)
            }
            Table::Uploads => self.point(rows, bucket()?, key::read_upload_key(suffix).ok_or_else(corrupt)?),
            Table::UploadIds => {
                let place: UploadPosition = read(suffix, record::decode(value))?;
                self.point_of(rows, place.bucket, &place.key)
            }
            Table::Parts => {
                let place = tally::upload_of_part(rows, suffix)?;
                self.point_of(rows, place.bucket, &place.key)
            }
            Table::Finished => {
                let finished: FinishedUpload = read(suffix, record::decode(value))?;
                self.point_of(rows, finished.bucket, &finished.key)
            }
            Table::Changes => {
                let stored: StoredChange = read(suffix, record::decode(value))?;
                self.point_of(rows, bucket()?, &stored.change.key)
            }
            Table::Parked => {
                let parked: ParkedChange = read(suffix, record::decode(value))?;
                self.point_of(rows, bucket()?, &parked.change.key)
            }
            Table::DeletedAt | Table::Expiry | Table::MarksAt => {
                let expiry = key::read_expiry(suffix).ok_or_else(corrupt)?;
                match expiry.what {
                    ExpiryKind::Version(name, _) => self.point(rows, expiry.bucket, name),
                    // A scheduled check of an upload that may already have ended.
                    ExpiryKind::Upload(_) => Ok(RowOwner::Both),
                }
            }
        }
    }

    fn point(&mut self, rows: GroupRows<'_>, bucket: BucketId, name: Vec<u8>) -> Result<RowOwner, IndexError> {
        let key = String::from_utf8(name).ok().and_then(|name| ObjectKey::try_from(name).ok());
        let key = key.ok_or(IndexError::Corrupt { table: Table::Objects as u8 })?;
        self.point_of(rows, bucket, &key)
    }

    fn point_of(&mut self, rows: GroupRows<'_>, bucket: BucketId, key: &ObjectKey) -> Result<RowOwner, IndexError> {
        let placement = match self.0.get(&bucket) {
            Some(known) => *known,
            None => {
                let found = placement_of(rows, bucket)?;
                self.0.insert(bucket, found);
                found
            }
        };
        Ok(placement.map_or(RowOwner::Parent, |placement| RowOwner::Point(placement::hash(bucket, placement, key))))
    }
}

/// The placement of an existing or removed bucket. `None` if it was removed before tombstones recorded the placement.
fn placement_of(rows: GroupRows<'_>, id: BucketId) -> Result<Option<Placement>, IndexError> {
    if let Some(bucket) = rows.record::<Bucket>(&key::bucket(Table::Buckets, id))? {
        return Ok(Some(bucket.placement));
    }
    let gone = rows.get(&key::bucket(Table::Gone, id))?;
    Ok(gone.and_then(|value| record::decode(&value).ok()))
}
