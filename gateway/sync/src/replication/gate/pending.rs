//! Reads the changes that a bucket has yet to send, without taking the sender's lease.

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedRequest, FeedResponse, PAGE_MAX, ParkedPage, Pull, PulledPage, ReaderRef};
use holdfast_wire::id::{GroupId, ObjectKey};
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{READER, ReplicationBacklog};
use holdfast_wire::request::TrailingField;

use crate::replication::Replicator;

impl Replicator {
    pub(in crate::replication) async fn backlog_now(&self, bucket: &Bucket) -> Result<ReplicationBacklog, RouteError> {
        self.router().replication_backlog(bucket).await.ok_or_else(unreadable)
    }

    /// Reads unsent changes beyond the log index `after`, in the shard that holds the first point of `range`.
    pub(in crate::replication) async fn unsent_changes(
        &self,
        bucket: &Bucket,
        (range, prefix): (HashRange, &str),
        after: u64,
        limit: u32,
    ) -> Result<PulledPage, RouteError> {
        let backlog = self.backlog_now(bucket).await?;
        let shards = backlog.shards.iter().filter(|shard| shard.range.contains(range.first));
        let after = shards.map(|shard| shard.cursor.max(after)).min();
        let reader = TrailingField(Some(READER.to_owned()));
        let pull = Pull { bucket: bucket.id, range, prefix: prefix.to_owned(), after, limit, wait_ms: 0, reader };
        match self.router().pull(&pull).await {
            Ok(FeedResponse::Pulled(page)) => Ok(page),
            _ => Err(unreadable()),
        }
    }

    /// Reads one shard's parked changes of the keys after `after`.
    pub(in crate::replication) async fn parked_changes(
        &self,
        bucket: &Bucket,
        group: GroupId,
        after: Option<ObjectKey>,
    ) -> Result<ParkedPage, RouteError> {
        let request = FeedRequest::Parked { reader: reader(bucket, group), after, limit: PAGE_MAX };
        match self.router().ask_feed(group, &request).await {
            Ok(FeedResponse::Parked(page)) => Ok(page),
            _ => Err(unreadable()),
        }
    }

    /// Has the senders retry all parked changes now.
    pub(in crate::replication) async fn retry_parked(&self, bucket: &Bucket) -> Result<(), RouteError> {
        for group in self.shard_groups() {
            let request = FeedRequest::RetryParked { reader: reader(bucket, group) };
            self.router().ask_feed(group, &request).await.map_err(|_| unreadable())?;
        }
        Ok(())
    }

    /// The shards, in the order of their IDs.
    pub(in crate::replication) fn shard_groups(&self) -> Vec<GroupId> {
        let view = self.router().membership().view();
        let mut groups: Vec<GroupId> = view.map().shards().map(|shard| shard.group).collect();
        groups.sort();
        groups
    }
}

/// A position after which a listing of parked changes reaches `key`, and hardly any key before it.
pub fn before(key: &ObjectKey) -> Option<ObjectKey> {
    let mut stem = key.as_str().to_owned();
    let lower = stem.pop().and_then(|last| ('\0'..last).next_back());
    let closest = lower.into_iter().flat_map(|lower| [format!("{stem}{lower}{}", char::MAX), format!("{stem}{lower}")]);
    closest.chain([stem.clone()]).find_map(|text| ObjectKey::try_from(text).ok())
}

fn reader(bucket: &Bucket, group: GroupId) -> ReaderRef {
    ReaderRef { group, bucket: bucket.id, name: READER.to_owned() }
}

pub fn unreadable() -> RouteError {
    RouteError::SlowDown("the backlog of replication cannot be read at the moment".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_before_a_key_is_a_valid_key_that_precedes_it() {
        let before = |key: &str| before(&key.parse().unwrap()).map(|before| before.to_string());
        assert_eq!(before("ab").as_deref(), Some("aa\u{10FFFF}"));
        assert_eq!(before("\u{E000}").as_deref(), Some("\u{D7FF}\u{10FFFF}"));
        assert_eq!(before(&"b".repeat(1024)), Some("b".repeat(1023) + "a"));
        assert_eq!([before("a\0"), before("\0")], [Some("a".to_owned()), None]);
    }
}
