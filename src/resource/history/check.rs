//! Checks that an object which a rewind or an undelete is about to restore can be read, and will stay.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::history::{HistoryQuery, HistoryResponse};
use holdfast_wire::id::{BlobId, ObjectKey};
use holdfast_wire::object::Summary;
use holdfast_wire::placement;
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::{HistoryError, ask_shard};
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::resource::lifecycle::emptying::is_emptying;

pub const UNREADABLE: &str = "no node that is up has the object's data: see `holdfast cluster status`";

/// How long one request waits for the nodes to verify large files.
const READ_TIME: Duration = Duration::from_secs(1);
/// The number of blobs in one query.
const QUERY_BLOBS: usize = 64;
/// An object that would expire within this time does not count as restored.
const LIFE_MIN_MS: u64 = 60_000;

/// The checks of one request.
pub struct RestoreCheck<'a> {
    pub admin: &'a Admin,
    pub bucket: &'a Bucket,
    /// The cluster's time at the start of the request.
    pub now_ms: u64,
    read_until: Instant,
}

impl<'a> RestoreCheck<'a> {
    /// Fails if nothing that is restored to the bucket would stay.
    pub fn new(admin: &'a Admin, bucket: &'a Bucket, now_ms: u64) -> Result<Self, AdminError> {
        if is_emptying(bucket)? {
            return Err(AdminError::conflict(HistoryError::Reclaimed(bucket.name.to_string())));
        }
        Ok(Self { admin, bucket, now_ms, read_until: Instant::now() + READ_TIME })
    }

    pub fn point_of(&self, key: &ObjectKey) -> u64 {
        placement::hash(self.bucket.id, self.bucket.placement, key)
    }

    /// The reason why such an object would be gone again at once, if there is one.
    pub fn expiry(&self, key: &ObjectKey, size: u64, tags: &[(String, String)]) -> Option<String> {
        let summary = Summary { size, modified_ms: self.now_ms, ..Summary::default() };
        let (due_ms, rule) = self.bucket.configuration.lifecycle.as_ref()?.current(key.as_str(), &summary, tags)?;
        (due_ms < self.now_ms + LIFE_MIN_MS && !PlantedBug::RewindUnchecked.is_planted())
            .then(|| format!("the lifecycle rule {:?} would expire the object at once: change it first", rule.id))
    }

    /// The blobs that cannot be read. Each comes with the [point](Self::point_of) of its key.
    ///
    /// With `must_read`, the result is `None` until the nodes have read all of them, which they go on doing.
    pub async fn unreadable(
        &self,
        mut open: Vec<(u64, BlobId)>,
        must_read: bool,
    ) -> Result<Option<BTreeSet<BlobId>>, AdminError> {
        let mut unreadable = BTreeSet::new();
        let mut is_complete = true;
        while let Some(&(point, _)) = open.last() {
            let batch = open.split_off(open.len().saturating_sub(QUERY_BLOBS));
            let blobs = batch.iter().map(|(_, blob)| *blob).collect();
            let read_ms = self.read_until.saturating_duration_since(Instant::now()).as_millis() as u32;
            let query = HistoryQuery::Unreadable { blobs, read_ms, must_read };
            let Some((response, shard)) = ask_shard(self.admin, self.bucket, point, query).await? else { continue };
            let HistoryResponse::Unreadable(found) = response else {
                return Err(OperationError::UnexpectedResponse.into());
            };
            let Some(found) = found else {
                is_complete = false;
                continue;
            };

            for (point, blob) in batch {
                // A split may have moved the key.
                if !shard.contains(point) {
                    open.push((point, blob));
                } else if found.contains(&blob) && !PlantedBug::RewindUnchecked.is_planted() {
                    unreadable.insert(blob);
                }
            }
        }
        Ok(is_complete.then_some(unreadable))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::handshake::ClusterSecret;
    use holdfast_wire::lifecycle::{Expiration, Lifecycle, Rule};
    use holdfast_wire::lock::DAY_MS;
    use holdfast_wire::seam::Seams;

    use super::*;
    use crate::cluster::status::feeds::tests::photos;
    use crate::cluster::tests::cluster;

    #[tokio::test(start_paused = true)]
    async fn an_object_that_would_expire_at_once_is_not_restored() {
        let admin = Admin::new(cluster(None), &ClusterSecret::new(""), Seams::real());
        let expiration = Some(Expiration::At(DAY_MS));
        let rule = Rule { id: "dated".to_owned(), enabled: true, expiration, ..Rule::default() };
        let mut bucket = photos();
        bucket.configuration.lifecycle = Some(Lifecycle { rules: vec![rule], day_ms: DAY_MS, size_varies: false });

        let key: ObjectKey = "k".parse().unwrap();
        let expiry = |now_ms| RestoreCheck::new(&admin, &bucket, now_ms).unwrap().expiry(&key, 1, &[]);
        assert_eq!(expiry(DAY_MS - LIFE_MIN_MS), None);
        assert!(expiry(DAY_MS).is_some_and(|reason| reason.contains("dated")));
    }
}
