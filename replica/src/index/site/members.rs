//! What the root group knows about the members of its site without visiting them. It follows from the stored records.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::site::SiteBucket;
use holdfast_wire::usage::Quota;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A member up to this era has eras left for as long as its site is in no later one.
pub const EARLY_ERA: Era = Era(Era::MAX.0 / 2);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIndex {
    /// The buckets that are not members.
    pub others: BTreeSet<BucketId>,
    /// The members, by the cluster of their partner if they are [ready](ready_partner).
    by_partner: BTreeMap<Option<ClusterId>, BTreeSet<BucketId>>,
    /// The members that have a default encryption, by that document.
    pub encrypted: BTreeMap<String, BTreeSet<BucketId>>,
    /// See [`SiteReading::digest`](holdfast_wire::site::SiteReading::digest).
    pub digest: u64,
    /// It changes with the stored revision of any bucket, member or not.
    pub revisions: u64,
    /// The quotas of all buckets, members or not.
    pub quotas: BTreeMap<BucketName, Quota>,
}

impl MemberIndex {
    pub fn add(&mut self, bucket: &Bucket) {
        self.revisions = self.revisions.wrapping_add(revision_hash(bucket));
        self.quotas.extend(bucket.configuration.quota.map(|quota| (bucket.name.clone(), quota)));
        let Some(digest) = SiteBucket::digest_of(bucket) else {
            self.others.insert(bucket.id);
            return;
        };

        self.digest = self.digest.wrapping_add(digest);
        self.by_partner.entry(ready_partner(bucket)).or_default().insert(bucket.id);
        if let Some(document) = bucket.document(Document::Encryption) {
            self.encrypted.entry(document.to_owned()).or_default().insert(bucket.id);
        }
    }

    pub fn remove(&mut self, bucket: &Bucket) {
        self.revisions = self.revisions.wrapping_sub(revision_hash(bucket));
        self.quotas.remove(&bucket.name);
        let Some(digest) = SiteBucket::digest_of(bucket) else {
            self.others.remove(&bucket.id);
            return;
        };

        self.digest = self.digest.wrapping_sub(digest);
        remove_from(&mut self.by_partner, &ready_partner(bucket), bucket.id);
        if let Some(document) = bucket.document(Document::Encryption) {
            remove_from(&mut self.encrypted, &document.to_owned(), bucket.id);
        }
    }

    pub fn count(&self) -> usize {
        self.by_partner.values().map(BTreeSet::len).sum()
    }

    pub fn all(&self) -> impl Iterator<Item = BucketId> + '_ {
        self.by_partner.values().flatten().copied()
    }

    /// The members that are not known to be ready for a switch with the cluster `partner`.
    pub fn unready(&self, partner: Option<ClusterId>) -> impl Iterator<Item = BucketId> + '_ {
        let groups = self.by_partner.iter().filter(move |(cluster, _)| cluster.is_none() || **cluster != partner);
        groups.flat_map(|(_, ids)| ids).copied()
    }
}

/// The cluster of a member's partner, if the member is active, needs no pass, and is far from its last era.
fn ready_partner(bucket: &Bucket) -> Option<ClusterId> {
    let link = bucket.configuration.relations.link.as_ref()?;
    let follows = link.role == SiteRole::Standby && Era::of(bucket).is_odd() != link.odd;
    let needs_no_pass = follows || link.role.sends() && link.complete;
    let is_ready = bucket.state == BucketState::Active && needs_no_pass && Era::of(bucket) <= EARLY_ERA;
    link.partner.filter(|_| is_ready).map(|partner| partner.cluster)
}

fn revision_hash(bucket: &Bucket) -> u64 {
    xxh3_64_with_seed(&bucket.revision.to_be_bytes(), bucket.id.0)
}

fn remove_from<K: Ord>(groups: &mut BTreeMap<K, BTreeSet<BucketId>>, key: &K, id: BucketId) {
    if let Some(ids) = groups.get_mut(key) {
        ids.remove(&id);
        if ids.is_empty() {
            groups.remove(key);
        }
    }
}
