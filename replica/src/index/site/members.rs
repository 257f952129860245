//! What the root group knows about the members of its site without visiting them. It follows from the bucket records.

use std::collections::BTreeSet;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::site::SiteBucket;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIndex {
    /// The buckets that are not members.
    pub others: BTreeSet<BucketId>,
    /// See [`SiteReading::digest`](holdfast_wire::site::SiteReading::digest).
    pub digest: u64,
}

impl MemberIndex {
    pub fn add(&mut self, bucket: &Bucket) {
        let Some(digest) = SiteBucket::digest_of(bucket) else {
            self.others.insert(bucket.id);
            return;
        };
        self.digest = self.digest.wrapping_add(digest);
    }

    pub fn remove(&mut self, bucket: &Bucket) {
        let Some(digest) = SiteBucket::digest_of(bucket) else {
            self.others.remove(&bucket.id);
            return;
        };
        self.digest = self.digest.wrapping_sub(digest);
    }
}
