//! Deletes many keys, and applies a client's retry once even if shards have split since its first attempt.
//!
//! The keys are cut into *chunks* by their order in the request. Each shard gets all its keys of a chunk as one *batch*,
//! under the ID of the chunk, which does not depend on the shard map. Both halves of a split remember the outcomes of
//! their parent, so a retry may get the outcome of another batch than it has sent. That outcome names the shard that
//! has applied it, and a shard never loses the start of its range. The results are therefore those of the chunk's next
//! keys in hash order from that start.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::{DeleteKey, Deleted, Refusal, Write, WriteOutcome};
use holdfast_wire::transport::encode;

use super::core::RouterCore;
use super::retry::BACKOFF;
use super::write::{RESOLVE_MAX, RequestOutcome, point_of};
use super::{RequestModes, RouteError, Router};
use crate::membership::MembershipView;

/// The maximum number of keys in a chunk. A shard applies nothing else during a batch, and 1,000 keys can take more than
/// 50 ms.
const CHUNK_MAX: usize = 200;

/// The progress of one request. Keys are identified by their positions in it.
struct Deletion {
    once: Option<RequestId>,
    keys: Vec<DeleteKey>,
    bypass_governance: bool,
    /// The hash point of each key.
    points: Vec<u64>,
    chunks: Vec<Vec<usize>>,
    results: Vec<Option<Result<Deleted, RouteError>>>,
}

/// The keys of one chunk that belong to one shard.
struct Batch {
    chunk: usize,
    shard: GroupId,
    keys: Vec<usize>,
}

impl Deletion {
    fn new(once: Option<RequestId>, keys: Vec<DeleteKey>, bypass_governance: bool) -> Self {
        let results = vec![None; keys.len()];
        Self { once, keys, bypass_governance, points: Vec::new(), chunks: Vec::new(), results }
    }

    fn is_open(&self, at: usize) -> bool {
        self.results[at].is_none()
    }

    fn is_finished(&self) -> bool {
        self.results.iter().all(Option::is_some)
    }

    /// Forms new chunks of the keys that have no result yet.
    fn cut(&mut self, bucket: &Bucket) {
        let open: Vec<usize> = (0..self.keys.len()).filter(|at| self.is_open(*at)).collect();
        self.chunks = open.chunks(CHUNK_MAX).map(<[usize]>::to_vec).collect();
        self.points = self.keys.iter().map(|delete| point_of(bucket, &delete.key)).collect();
    }

    /// The batches that have a key without a result. There are none without a shard map.
    fn batches(&self, view: &MembershipView) -> Vec<Batch> {
        let mut by_shard = BTreeMap::<(usize, GroupId), Vec<usize>>::new();
        for (chunk, keys) in self.chunks.iter().enumerate() {
            for &at in keys {
                if let Some(shard) = view.shard_of(self.points[at]) {
                    by_shard.entry((chunk, shard)).or_default().push(at);
                }
            }
        }

        let batches = by_shard.into_iter().map(|((chunk, shard), keys)| Batch { chunk, shard, keys });
        batches.filter(|batch| batch.keys.iter().any(|at| self.is_open(*at))).collect()
    }

    fn write(&self, bucket: &Bucket, keys: &[usize]) -> Write {
        let keys = keys.iter().map(|at| self.keys[*at].clone()).collect();
        Write::Delete { bucket: bucket.id, keys, bypass_governance: self.bypass_governance }
    }

    /// The ID of each chunk, if the client identifies its retries. Earlier releases derive the same ID for a chunk that
    /// lies in one shard.
    fn chunk_ids(&self, bucket: &Bucket) -> Option<Vec<RequestId>> {
        let once = self.once?;
        Some(self.chunks.iter().map(|keys| once.derive(&encode(&(keys, self.write(bucket, keys))))).collect())
    }

    /// The keys to which `count` results belong that the shard `applied_by` has produced for the ID of `batch`; `None`
    /// if there are no such keys.
    fn keys_of(&self, batch: &Batch, view: &MembershipView, applied_by: GroupId, count: usize) -> Option<Vec<usize>> {
        if self.once.is_none() {
            return (count == batch.keys.len()).then(|| batch.keys.clone());
        }

        let start = view.map().group(applied_by)?.range?.first;
        let mut keys = self.chunks[batch.chunk].clone();
        keys.retain(|at| self.points[*at] >= start);
        keys.sort_by_key(|at| self.points[*at]);
        let mut keys = keys.get(..count)?.to_vec();
        keys.sort_unstable();
        Some(keys)
    }

    /// Records the results of `keys`. A key that a split has taken from the shard stays open.
    fn record(&mut self, keys: Vec<usize>, results: Vec<Result<Deleted, Refusal>>) {
        for (at, result) in keys.into_iter().zip(results) {
            let result = match result {
                Ok(deleted) => Ok(deleted),
                Err(Refusal::WrongShard) => continue,
                Err(Refusal::NoSuchBucket) => Err(RouteError::NoSuchBucket),
                Err(refusal) => Err(RouteError::Refused(refusal)),
            };
            self.results[at].get_or_insert(result);
        }
    }

    /// Gives an error to those of `keys` that have no result yet.
    fn fail(&mut self, keys: impl IntoIterator<Item = usize>, error: &RouteError) {
        for at in keys {
            self.results[at].get_or_insert_with(|| Err(error.clone()));
        }
    }
}

impl RouterCore {
    /// Sends batches until every key has a result. An error concerns the keys that have none.
    async fn delete_all(
        self: &Arc<Self>,
        deletion: &mut Deletion,
        bucket: &Bucket,
        modes: RequestModes,
    ) -> Result<(), RouteError> {
        let deadline = self.deadline();
        let mut backoff = BACKOFF;
        let mut newer: Option<Arc<Bucket>> = None;
        let mut resolved = 0;
        deletion.cut(bucket);
        loop {
            let bucket = newer.as_deref().unwrap_or(bucket);
            let view = self.view();
            let batches = deletion.batches(&view);
            let ids = deletion.chunk_ids(bucket);
            let sent = batches.iter().map(|batch| {
                let write = deletion.write(bucket, &batch.keys);
                let request = ids.as_ref().map_or_else(|| self.request_id(), |ids| ids[batch.chunk]);
                // The outcome identifies its keys only if the batch goes to the shard for which it was formed.
                let shard = batch.shard;
                let target = move |_: &MembershipView| Some(shard);
                async move { self.commit(&target, modes.ack, (request, &write, None), deadline).await }
            });
            let responses = join_all(sent).await;

            let mut is_bucket_unknown = false;
            for (batch, response) in batches.iter().zip(responses) {
                let error = match response {
                    Ok(RequestOutcome { outcome, repeated, .. }) => match outcome {
                        WriteOutcome::Deleted { seq, keys: results } => {
                            if let Some(keys) = deletion.keys_of(batch, &view, seq.group, results.len()) {
                                deletion.record(keys, results);
                                continue;
                            }
                            self.unknown("a replica returned the results of other keys")
                        }
                        WriteOutcome::Refused(Refusal::WrongShard) => continue,
                        WriteOutcome::Refused(Refusal::NoSuchBucket) if repeated => {
                            self.unknown("the bucket was deleted after an unanswered write attempt")
                        }
                        WriteOutcome::Refused(Refusal::NoSuchBucket) => {
                            is_bucket_unknown = true;
                            continue;
                        }
                        WriteOutcome::Refused(refusal) => RouteError::Refused(refusal),
                        WriteOutcome::Stored { .. } => self.unknown("a replica returned an unexpected response type"),
                    },
                    Err(error) => error,
                };
                deletion.fail(batch.keys.iter().copied(), &error);
            }
            if deletion.is_finished() {
                return Ok(());
            }

            if is_bucket_unknown {
                resolved += 1;
                let found = self.resolve_again(bucket, deadline).await?;
                if resolved == RESOLVE_MAX {
                    return Err(RouteError::NoSuchBucket);
                }
                if found.id != bucket.id {
                    deletion.cut(&found);
                    newer = Some(found);
                    continue;
                }
            }
            // Under a new ID, a key that has its result would be deleted again.
            if ids.is_none() {
                deletion.cut(bucket);
            }
            self.wait_for_map(&mut backoff, deadline).await?;
        }
    }
}

impl Router {
    /// Deletes many keys, with all shards working concurrently. Returns one result per key, in the order given. `once`
    /// is the client's idempotency id, if it supplied one.
    pub async fn delete_many(
        &self,
        once: Option<RequestId>,
        bucket: &Bucket,
        modes: RequestModes,
        keys: Vec<DeleteKey>,
        bypass_governance: bool,
    ) -> Vec<Result<Deleted, RouteError>> {
        let mut deletion = Deletion::new(once, keys, bypass_governance);
        if let Err(error) = self.core.delete_all(&mut deletion, bucket, modes).await {
            deletion.fail(0..deletion.keys.len(), &error);
        }
        deletion.results.into_iter().map(|result| result.expect("every key has a result or the error")).collect()
    }
}
