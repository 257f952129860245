//! What replication reads from shards.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{ReadPoint, TimelinePosition};
use crate::encryption::{KmsMaster, SealedBy};
use crate::id::{BucketId, ObjectKey, Seq, VersionId};
use crate::lock::ObjectLock;
use crate::object::{Object, Summary};
use crate::trailing::TrailingField;

/// Some versions of a key, all from one view of its shard. Delete markers count as versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyView {
    pub as_of: ReadPoint,
    pub newest: Option<Object>,
    /// The requested versions in order, each with its record if it exists.
    pub named: Vec<(VersionId, Option<Object>)>,
    /// In a paired bucket, the version that precedes the first requested one, or preceded it if that is gone.
    pub previous: TrailingField<Object>,
    /// Set once the shard has a timeline.
    pub position: TrailingField<TimelinePosition>,
}

/// Lists all versions and delete markers of a bucket, ordered by key and then newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRecords {
    pub bucket: BucketId,
    /// Only a shard that knows this [round](super::ReplicationLink::round) responds. Whatever it has not listed is then
    /// in its feed.
    pub round: u64,
    /// Start after this position, which need not exist.
    pub after: Option<(String, Seq)>,
    pub limit: u32,
}

/// One version, in a form that two sites can compare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedRecord {
    pub key: ObjectKey,
    pub summary: Summary,
    pub lock: ObjectLock,
    /// See [`Object::digest`].
    pub digest: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPage {
    pub records: Vec<ListedRecord>,
    /// Whether more records follow this page.
    pub more: bool,
}

/// How far a version's data has come, as its shard sees it. Rules are not taken into account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryState {
    Pending,
    /// Its key is parked after a failure.
    Failed,
    Completed,
    /// It was written at the other site.
    Replica,
}

/// What a shard adds to an object of a replicated bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionDelivery {
    pub state: DeliveryState,
    /// The revision of the shard's copy of the bucket. Older rules must not be applied to `state`.
    pub revision: u64,
}

impl Object {
    /// The record without what differs between two sites: where the data is stored, and which master key wraps the data
    /// key. The key ID and context of SSE-KMS are the same at both sites. The time at which the version became
    /// noncurrent is left out too, and is [compared separately](super::DatedRecords).
    pub fn portable(&self) -> Self {
        let mut object = self.clone();
        (object.detail.pieces, object.detail.noncurrent_ms) = (Vec::new(), None);
        if let Some(seal) = object.detail.seal.as_mut().filter(|seal| seal.by != SealedBy::Customer) {
            seal.wrapped = Vec::new();
            match &mut seal.by {
                SealedBy::Kms(kms) => kms.master = KmsMaster::Ring(String::new()),
                by => *by = SealedBy::Ring(String::new()),
            }
        }
        object
    }

    /// A hash of the [portable](Self::portable) record, which includes tags, locks and the ACL.
    pub fn digest(&self) -> u64 {
        xxh3_64(&postcard::to_vec(&self.portable()).expect("a record is always encodable"))
    }

    /// The size of the stored data in bytes, as the record without its pieces implies it.
    pub fn stored_len(&self) -> u64 {
        match (&self.detail.seal, &self.detail.parts[..]) {
            (None, _) => self.summary.size,
            (Some(_), []) => crate::encryption::stored_len(self.summary.size),
            (Some(_), parts) => parts.iter().map(|part| crate::encryption::stored_len(part.size)).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::{BucketKey, Encryption, KmsChoice, KmsSeal, Salt};

    #[test]
    fn a_digest_covers_the_key_id_but_not_the_master_key() {
        let digest = |by, byte| {
            let mut object = Object::default();
            object.detail.seal = Some(Encryption { by, wrapped: vec![byte], salt: Salt(1) });
            object.digest()
        };
        let kms = |id: &str, master| {
            let choice = KmsChoice { key_id: Some(id.to_owned()), ..KmsChoice::default() };
            SealedBy::Kms(Box::new(KmsSeal { choice, master }))
        };
        let transit = || BucketKey { master: "hr".to_owned(), version: 2, ciphertext: "vault:v2:x".to_owned() };
        let sse_s3 = digest(SealedBy::Ring("a".to_owned()), 1);
        assert_eq!(sse_s3, digest(SealedBy::Transit(Box::new(transit())), 2));
        let hr = digest(kms("hr", KmsMaster::Ring("hr".to_owned())), 1);
        assert_eq!(hr, digest(kms("hr", KmsMaster::Transit(transit())), 2));
        assert_ne!(hr, digest(kms("web", KmsMaster::Transit(transit())), 1));
        assert_ne!(hr, sse_s3);
    }
}
