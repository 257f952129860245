//! Lists, counts and replaces the wrapped data keys in a shard's records. Replicas never see a data key.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::encryption::{Encryption, MasterKeyVersion};
use crate::id::{BucketId, ObjectKey, Seq, UploadId, VersionId};

/// The maximum number of records in a [`SealPage`], and so in a [`Rewrap`].
pub const BATCH_MAX: usize = 200;
/// The body of a census is `CENSUS_WORKING`* | `CENSUS_DONE` | postcard([`Census`]).
pub const CENSUS_WORKING: u8 = 0;
pub const CENSUS_DONE: u8 = 1;

/// One of a key's records that can hold a wrapped data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealHolder {
    /// A current or noncurrent version.
    Version { seq: Seq, id: VersionId },
    /// A removed object that is retained for undelete.
    Deleted(Seq),
    /// An open multipart upload.
    Upload(UploadId),
}

/// A record whose data key a master key wraps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedRecord {
    pub key: ObjectKey,
    pub holder: SealHolder,
    pub seal: Encryption,
}

/// A page of a bucket's records in one shard. It can be empty although more follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealPage {
    pub records: Vec<SealedRecord>,
    /// The number of unencrypted records that were skipped. Delete markers are not counted.
    pub plain: u64,
    /// The number of SSE-C records that were skipped.
    pub customer: u64,
    /// The opaque position after which the next page begins; `None` at the end.
    pub next: Option<Vec<u8>>,
}

/// Replaces wrapped data keys and nothing else. The outcome is `Deleted`, with one result per swap: `SourceChanged` if
/// the record is gone or has another seal by now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrap {
    pub bucket: BucketId,
    pub swaps: Vec<SealSwap>,
}

/// A compare-and-swap on one record's seal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealSwap {
    /// The record as it was listed.
    pub from: SealedRecord,
    /// The same data key, wrapped again.
    pub to: Encryption,
}

impl SealSwap {
    /// Whether the object gets another key ID. That changes who may read it, so replication must pass it on.
    pub fn changes_key_id(&self) -> bool {
        self.from.seal.by.kms() != self.to.by.kms()
    }
}

/// The records of one shard by bucket, all counted in one snapshot. No record can move past such a count.
pub type Census = BTreeMap<BucketId, SealCounts>;

/// Numbers of records, by the key that is needed to read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealCounts {
    pub keys: BTreeMap<MasterKeyVersion, HolderCounts>,
    pub plain: u64,
    pub customer: u64,
}

/// Numbers of records, by [`SealHolder`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderCounts {
    pub versions: u64,
    pub deleted: u64,
    pub uploads: u64,
}

impl SealCounts {
    pub fn add_page(&mut self, page: &SealPage) {
        self.plain += page.plain;
        self.customer += page.customer;
        for record in &page.records {
            let Some(master) = record.seal.by.master() else { continue };
            let counts = self.keys.entry(master).or_default();
            match record.holder {
                SealHolder::Version { .. } => counts.versions += 1,
                SealHolder::Deleted(_) => counts.deleted += 1,
                SealHolder::Upload(_) => counts.uploads += 1,
            }
        }
    }

    pub fn add(&mut self, other: Self) {
        self.plain += other.plain;
        self.customer += other.customer;
        for (master, more) in other.keys {
            let counts = self.keys.entry(master).or_default();
            counts.versions += more.versions;
            counts.deleted += more.deleted;
            counts.uploads += more.uploads;
        }
    }
}
