//! How the data of a large version is divided into the parts of a staging upload. Pure.
//!
//! The upload's ID and the parts depend only on the version. So any sender can resume the upload, and two senders write
//! identical parts.

use holdfast_gateway_store::ByteRange;
use holdfast_gateway_store::verify::PARTS_MAX;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, UploadId};
use holdfast_wire::object::Object;
use holdfast_wire::replication::SiteId;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

/// A version with more stored bytes than this is staged.
pub const ATTACHED_MAX: u64 = 64 << 20;

/// No version has more stored bytes than this: 10,000 parts of 5 GiB, with room for their encryption.
pub const STORED_MAX: u64 = 50 << 40;

/// The size of a part in bytes, unless there would be too many.
const PART_SIZE: u64 = 16 << 20;

/// Identifies the stored bytes of one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedVersion {
    pub key: ObjectKey,
    pub seq: Seq,
    pub etag: String,
    /// The number of stored bytes.
    pub len: u64,
}

impl StagedVersion {
    pub fn of(key: &ObjectKey, object: &Object) -> Self {
        Self { key: key.clone(), seq: object.summary.seq, etag: object.summary.etag.clone(), len: object.stored_len() }
    }

    /// The ID of the upload in the bucket `standby`.
    pub fn upload(&self, primary: SiteId, standby: BucketId) -> UploadId {
        UploadId(xxh3_128(&postcard::to_vec(&(primary, standby, self)).expect("names are always encodable")))
    }

    pub fn part_count(&self) -> u16 {
        self.len.div_ceil(self.part_size()) as u16
    }

    /// The stored bytes of a part; `None` if there is no such part. Numbers begin at 1.
    pub fn part(&self, number: u16) -> Option<ByteRange> {
        let first = u64::from(number.checked_sub(1)?).checked_mul(self.part_size())?;
        (first < self.len).then(|| ByteRange { first, len: self.part_size().min(self.len - first) })
    }

    fn part_size(&self) -> u64 {
        PART_SIZE.max(self.len.div_ceil(PARTS_MAX.into()))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::ClusterId;

    use super::*;

    fn staged(len: u64) -> StagedVersion {
        StagedVersion { key: "k".parse().unwrap(), seq: Seq::default(), etag: "e".to_owned(), len }
    }

    #[test]
    fn the_parts_cover_the_data_exactly() {
        for len in [1, PART_SIZE, ATTACHED_MAX + 1, PART_SIZE * 10_000, PART_SIZE * 10_000 + 1, STORED_MAX] {
            let (staged, mut end) = (staged(len), 0);
            assert!(staged.part_count() <= PARTS_MAX, "{len}");
            for part in (1..=staged.part_count()).map(|number| staged.part(number).unwrap()) {
                assert!(part.first == end && part.len > 0, "{len}");
                end += part.len;
            }
            assert_eq!(end, len);
            assert!(staged.part(0).is_none() && staged.part(staged.part_count() + 1).is_none(), "{len}");
        }
        assert!(staged(u64::MAX).part(u16::MAX).is_none());
    }

    #[test]
    fn other_data_has_another_upload() {
        let site = |cluster| SiteId { cluster: ClusterId(cluster), bucket: BucketId(1) };
        let id = |staged: StagedVersion| staged.upload(site(1), BucketId(2));
        let others = [
            id(staged(8)),
            id(StagedVersion { key: "l".parse().unwrap(), ..staged(7) }),
            id(StagedVersion { seq: Seq { index: 1, ..Seq::default() }, ..staged(7) }),
            id(StagedVersion { etag: "f".to_owned(), ..staged(7) }),
            staged(7).upload(site(2), BucketId(2)),
            staged(7).upload(site(1), BucketId(3)),
        ];
        assert!(!others.contains(&id(staged(7))));
    }
}
