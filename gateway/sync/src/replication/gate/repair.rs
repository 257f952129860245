//! Decides which losses at a standby the repair of lost changes explains.

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedRequest, FeedResponse};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::placement;
use holdfast_wire::replication::{Era, ReplicationProgress, ShardHistory};

use super::pending;
use super::proof::{Loss, Proof};
use crate::replication::Replicator;

/// A repair of changes that were lost before some time. It must be created after the standby was read.
pub struct Repair<'a> {
    replicator: &'a Replicator,
    bucket: &'a Bucket,
    before_ms: u64,
    joined_ms: Option<u64>,
    /// The histories of the shards that have been asked.
    histories: Vec<ShardHistory>,
}

impl<'a> Repair<'a> {
    pub fn new(replicator: &'a Replicator, bucket: &'a Bucket, before_ms: u64, progress: &ReplicationProgress) -> Self {
        let joined_ms = progress.complete_ms.is_none().then_some(progress.started_ms);
        Self { replicator, bucket, before_ms, joined_ms, histories: Vec::new() }
    }

    /// Removes the losses of one key that the repair explains.
    pub async fn prove(&mut self, key: &ObjectKey, losses: &mut Vec<Loss>) -> Result<(), RouteError> {
        let (before_ms, joined_ms, era) = (self.before_ms, self.joined_ms, Era::of(self.bucket));
        let history = self.history_of(key).await?;
        losses.retain(|loss| !loss.is_proven_by(Proof::Repair { before_ms, joined_ms, era, history }));
        Ok(())
    }

    async fn history_of(&mut self, key: &ObjectKey) -> Result<&ShardHistory, RouteError> {
        let point = placement::hash(self.bucket.id, self.bucket.placement, key);
        if !self.histories.iter().any(|history| history.range.contains(point)) {
            let history = self.read_history(point).await?;
            self.histories.push(history);
        }
        // The shard may have been split since the map was read.
        self.histories.iter().find(|history| history.range.contains(point)).ok_or_else(pending::unreadable)
    }

    async fn read_history(&self, point: u64) -> Result<ShardHistory, RouteError> {
        let router = self.replicator.router();
        let group = router.membership().view().map().shard_of(point).ok_or_else(pending::unreadable)?.group;
        match router.ask_feed(group, &FeedRequest::History { group, bucket: self.bucket.id }).await {
            Ok(FeedResponse::History(history)) => Ok(history),
            _ => Err(pending::unreadable()),
        }
    }
}
