//! Deletes many keys, by sending the batches of a [`Deletion`].

use std::sync::Arc;

use futures::future::join_all;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::{Deleted, Refusal, WriteOutcome};
use tokio::time::Instant;

use super::core::RouterCore;
use super::deletion::{DeleteEntry, Deletion};
use super::retry::BACKOFF;
use super::write::{RESOLVE_MAX, RequestOutcome};
use super::{RequestModes, RouteError, Router};
use crate::membership::MembershipView;

impl RouterCore {
    /// Sends batches until every key has a result. An error concerns the keys that have none.
    async fn delete_all(
        self: &Arc<Self>,
        deletion: &mut Deletion,
        bucket: &Bucket,
        modes: RequestModes,
        deadline: Instant,
    ) -> Result<(), RouteError> {
        let mut backoff = BACKOFF;
        let mut newer: Option<Arc<Bucket>> = None;
        let mut resolved = 0;
        deletion.begin(bucket);
        loop {
            let bucket = newer.as_deref().unwrap_or(bucket);
            let view = self.view();
            let batches = deletion.next_batches(bucket, &view);
            let sent = batches.iter().map(|batch| {
                let write = deletion.write(bucket, batch);
                let request = batch.id.unwrap_or_else(|| self.request_id());
                // The outcome identifies its keys only if the batch goes to the shard for which it was formed.
                let shard = batch.shard;
                let target = move |_: &MembershipView| Some(shard);
                async move { self.commit(&target, bucket, modes.ack, (request, &write, None), deadline).await }
            });
            let responses = join_all(sent).await;

            let mut is_bucket_unknown = false;
            for (batch, response) in batches.iter().zip(responses) {
                let error = match response {
                    Ok(RequestOutcome { outcome, repeated, .. }) => match outcome {
                        WriteOutcome::Deleted { seq, keys: results } => {
                            if let Some(keys) = deletion.keys_of(batch, &view, seq.group, results.len()) {
                                deletion.record(batch, keys, results);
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
                deletion.fail(batch, &error);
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
                    deletion.begin(&found);
                    newer = Some(found);
                    continue;
                }
            }
            self.wait_for_map(&mut backoff, deadline).await?;
        }
    }
}

impl Router {
    /// Deletes many keys, with all shards working concurrently. Returns one result for each entry with a planned delete,
    /// in the order given. `once` is the client's idempotency id, if it supplied one.
    pub async fn delete_many(
        &self,
        once: Option<RequestId>,
        bucket: &Bucket,
        modes: RequestModes,
        entries: Vec<DeleteEntry>,
        bypass_governance: bool,
    ) -> Vec<Result<Deleted, RouteError>> {
        let deadline = self.core.deadline();
        let planned = entries.iter().filter(|entry| entry.planned.is_some()).count();

        // The heartbeat that brings the shard map also brings the cluster's format, on which the chunks depend.
        let mut backoff = BACKOFF;
        while planned > 0 && self.core.view().map().groups.is_empty() {
            if let Err(error) = self.core.wait_for_map(&mut backoff, deadline).await {
                return vec![Err(error); planned];
            }
        }

        let mut deletion = Deletion::new(once, entries, bypass_governance, &self.core.view());
        if let Err(error) = self.core.delete_all(&mut deletion, bucket, modes, deadline).await {
            deletion.abandon(&error);
        }
        deletion.into_results()
    }
}
