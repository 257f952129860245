//! Removes the copies of a version that a client has removed, for rules with `DeleteReplication`.
//!
//! The destination assigns its own version IDs, and lists no metadata, so copies have to be searched for:
//!
//! ```text
//! the key's versions there ─▶ those of the same size, the same ETag first ─▶ their marks ─▶ gate ─▶ remove by ID
//! ```

use std::collections::BTreeMap;

use futures::future::try_join_all;
use holdfast_gateway_store::remote::RemoteObjects;
use holdfast_gateway_store::remote::listing::RemoteListEntry;
use holdfast_gateway_store::{ObjectHead, RemoteRequestError, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::Change;
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::SiteId;
use parking_lot::Mutex;
use s3s::S3ErrorCode;
use xxhash_rust::xxh3::xxh3_128;

use super::{can_store, mark};
use crate::replication::gate::proof::{Loss, Proof};
use crate::replication::rules::ReplicationRules;
use crate::replication::{ReplicationError, Replicator};

/// The most pages that are listed for one change. The first is small, and the others hold 20,000 versions.
const PAGES_MAX: usize = 21;
/// The most marks that one attempt reads. The next attempt continues with the others.
const LOOKUPS_MAX: usize = 1000;
/// The number of marks that are read concurrently.
const CONCURRENCY: usize = 8;
/// The most marks that a process remembers, in about 8 MiB.
const KNOWN_MAX: usize = 1 << 17;

const TOO_MANY: &str = "the destination has more than 20,000 versions of this key, which is too many to find the copy of \
                        a removed version; expire some there, or disable DeleteReplication";
const UNFINISHED: &str = "the search for the copy of a removed version has not ended yet; it continues automatically";
const NOT_LISTED: &str = "the copy of a removed version cannot be found, because the remote's key lacks \
                          s3:ListBucketVersions or s3:GetObjectVersion";
const NOT_REMOVED: &str = "the destination refuses to remove the copy of a removed version: it is locked, or the \
                           remote's key lacks s3:DeleteObjectVersion";

/// The version that each of the destinations' versions was copied from, if any. A mark never changes, so a key with
/// thousands of versions does not cost thousands of requests for each change. It only rules versions out.
#[derive(Default)]
pub struct KnownMarks(Mutex<BTreeMap<u128, Option<Seq>>>);

impl KnownMarks {
    fn get(&self, name: u128) -> Option<Option<Seq>> {
        self.0.lock().get(&name).copied()
    }

    fn insert(&self, name: u128, source: Option<Seq>) {
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(name, source);
    }
}

/// A version at the destination that a change proves to be removed.
pub struct RemovedCopy {
    /// Its version ID there.
    pub id: String,
    pub head: ObjectHead,
    loss: Loss,
}

impl Replicator {
    /// Removes the copies of the version that `change` has removed.
    pub(super) async fn remove_copies(
        &self,
        bucket: &Bucket,
        at: &RemoteBucket,
        rules: &ReplicationRules,
        change: &Change,
    ) -> Result<(), ReplicationError> {
        let destination = self.destination_objects(at).await?;
        for RemovedCopy { id, head, loss } in self.removed_copies(bucket, at, rules, change).await? {
            self.clear_removal(change, &loss, &head.object.detail.lock)?;
            // MinIO reports a lock as an invalid request.
            match destination.remove_version(change.key.as_str(), &id).await {
                Err(StoreError::Remote(error)) if is_denied(&error) || error.has_code(&S3ErrorCode::InvalidRequest) => {
                    return Err(ReplicationError::Unsendable(NOT_REMOVED));
                }
                removed => removed?,
            }
        }
        Ok(())
    }

    /// Finds the copies of the version that `change` has removed, and changes nothing.
    pub(super) async fn removed_copies(
        &self,
        bucket: &Bucket,
        at: &RemoteBucket,
        rules: &ReplicationRules,
        change: &Change,
    ) -> Result<Vec<RemovedCopy>, ReplicationError> {
        let (destination, site) = (self.destination_objects(at).await?, self.site_id(bucket)?);
        let search = CopySearch { destination: &destination, known: &self.known_marks, site, at, rules, change };
        match search.run().await {
            Err(ReplicationError::Store(StoreError::Remote(error))) if is_denied(&error) => {
                Err(ReplicationError::Unsendable(NOT_LISTED))
            }
            found => found,
        }
    }
}

fn is_denied(error: &RemoteRequestError) -> bool {
    error.has_code(&S3ErrorCode::AccessDenied)
}

struct CopySearch<'a> {
    destination: &'a RemoteObjects,
    known: &'a KnownMarks,
    site: SiteId,
    at: &'a RemoteBucket,
    rules: &'a ReplicationRules,
    change: &'a Change,
}

impl CopySearch<'_> {
    async fn run(&self) -> Result<Vec<RemovedCopy>, ReplicationError> {
        let (key, mut copies, mut lookups) = (self.change.key.as_str(), Vec::new(), 0);
        if !can_store(self.destination, key).await? {
            return Ok(copies);
        }
        let listed = self.destination.versions(key, PAGES_MAX).await?.ok_or(ReplicationError::Unsendable(TOO_MANY))?;
        for group in candidates(listed, self.change) {
            let open: Vec<_> = group.into_iter().filter(|entry| !self.is_ruled_out(entry)).collect();
            for chunk in open.chunks(CONCURRENCY) {
                if lookups >= LOOKUPS_MAX {
                    return Err(ReplicationError::Unsendable(UNFINISHED));
                }
                lookups += chunk.len();
                let examined: Vec<_> = chunk.iter().map(|entry| self.examine(entry)).collect();
                copies.extend(try_join_all(examined).await?.into_iter().flatten());
            }
            if !copies.is_empty() {
                break;
            }
        }
        // The oldest goes first, so that an interruption does not make another of them current.
        copies.reverse();
        Ok(copies)
    }

    fn is_ruled_out(&self, entry: &RemoteListEntry) -> bool {
        self.known.get(self.name(entry)).is_some_and(|source| source.map(VersionId::Of) != self.change.version)
    }

    async fn examine(&self, entry: &RemoteListEntry) -> Result<Option<RemovedCopy>, ReplicationError> {
        let Some(head) = self.destination.version(&entry.key, &entry.id).await? else { return Ok(None) };
        let loss = mark::loss_of_version(self.site, &head);
        // A `null` version can be replaced.
        if entry.summary.versioned {
            let source = if let Some(Loss::Copy { source, .. }) = &loss { Some(*source) } else { None };
            self.known.insert(self.name(entry), source);
        }
        let Some(loss) = loss.filter(|loss| loss.is_proven_by(Proof::Change(self.change))) else { return Ok(None) };
        // The removed version's tags are gone, so those of its copy have to match a filter.
        if self.rules.rule_for(&entry.key, &[]).is_none() {
            let tags = self.destination.tags(&entry.key, Some(&entry.id)).await?;
            if self.rules.rule_for(&entry.key, &tags).is_none() {
                return Ok(None);
            }
        }
        Ok(Some(RemovedCopy { id: entry.id.clone(), head, loss }))
    }

    fn name(&self, RemoteListEntry { key, id, summary, .. }: &RemoteListEntry) -> u128 {
        xxh3_128(format!("{:?}", (self.site, self.at, key, id, summary.modified_ms)).as_bytes())
    }
}

/// The versions that may be copies: those with the removed version's ETag, and those that matter only if none of the
/// first is one. A destination that encrypts, or joins other parts, gives a copy another ETag.
fn candidates(listed: Vec<RemoteListEntry>, change: &Change) -> [Vec<RemoteListEntry>; 2] {
    let sized = listed.into_iter().filter(|entry| !entry.summary.marker && entry.summary.size == change.size);
    let (likely, others): (Vec<_>, Vec<_>) = sized.partition(|entry| entry.summary.etag == change.etag);
    [likely, others]
}

#[cfg(test)]
mod tests {
    use holdfast_wire::feed::ChangeKind;
    use holdfast_wire::object::Summary;

    use super::*;
    use crate::replication::rules::tests::change;

    #[test]
    fn only_versions_of_the_same_size_are_looked_up_and_the_same_etag_first() {
        let entry = |(id, size, etag): (&str, u64, &str)| {
            let summary = Summary { size, etag: etag.to_owned(), marker: etag.is_empty(), ..Summary::default() };
            RemoteListEntry { key: "k".to_owned(), id: id.to_owned(), latest: false, in_order: true, summary }
        };
        let listed = [("marker", 0, ""), ("encrypted", 0, "b"), ("larger", 1, "a"), ("equal", 0, "a")].map(entry);
        let removal = Change { etag: "a".to_owned(), ..change(ChangeKind::Removed, "k", 9, None) };
        let ids =
            candidates(listed.into(), &removal).map(|group| group.into_iter().map(|it| it.id).collect::<Vec<_>>());
        assert_eq!(ids, [["equal"], ["encrypted"]]);
    }
}
