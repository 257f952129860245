//! Makes the status show at once that a rule has left out an SSE-KMS object. Only a pass counts such objects, because a
//! count by the sender would cost an entry in the root group for each.

use std::collections::BTreeMap;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::replication::ReplicationChange;
use holdfast_wire::request::RootRefusal;
use parking_lot::Mutex;

use crate::replication::Replicator;

/// How often the record is read and saved while other senders or the job save it too.
const ATTEMPTS: usize = 5;
/// How long a bucket's record is not read again. A pass that begins meanwhile finds the recorded object itself.
const REMEMBERED_MS: u64 = 5000;

/// When each bucket's record last showed a skipped object, in Unix milliseconds.
#[derive(Default)]
pub struct RecordedSkips(Mutex<BTreeMap<BucketId, u64>>);

impl RecordedSkips {
    /// Runs `record`, unless that has recently succeeded for the bucket.
    async fn unless_recent(
        &self,
        bucket: BucketId,
        now_ms: u64,
        record: impl Future<Output = Result<(), RouteError>>,
    ) -> Result<(), RouteError> {
        let is_recent = |recorded_ms: u64| recorded_ms.abs_diff(now_ms) < REMEMBERED_MS;
        let recorded_ms = self.0.lock().get(&bucket).copied();
        if recorded_ms.is_some_and(is_recent) {
            return Ok(());
        }

        record.await?;

        let mut recorded = self.0.lock();
        recorded.retain(|_, recorded_ms| is_recent(*recorded_ms));
        recorded.insert(bucket, now_ms);
        Ok(())
    }
}

impl Replicator {
    /// Must succeed before the object's change is confirmed.
    pub(super) async fn record_skipped(&self, bucket: &Bucket) -> Result<(), RouteError> {
        self.recorded_skips.unless_recent(bucket.id, self.now_ms(), self.save_skipped(bucket)).await
    }

    async fn save_skipped(&self, bucket: &Bucket) -> Result<(), RouteError> {
        for _ in 0..ATTEMPTS {
            let mut progress = self.progress_now(bucket).await?;
            // A running pass may be beyond the key, and will replace the last one.
            let Some(pass) = progress.pass.as_mut().or(progress.last_pass.as_mut()) else { return Ok(()) };
            if pass.skipped() > 0 {
                return Ok(());
            }

            pass.add_skipped(0);
            // The job's worker fails at its next save, so any gateway may continue.
            progress.revision += 1;
            progress.worker = None;
            progress.due_ms = 0;
            match self.router().change_replication(bucket.id, ReplicationChange::Save(Box::new(progress))).await {
                Err(RouteError::Root(RootRefusal::Changed)) => {}
                saved => return saved.map(drop),
            }
        }
        Err(RouteError::Root(RootRefusal::Changed))
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn the_root_group_is_asked_again_only_after_a_while_or_a_failure() {
        let skips = RecordedSkips::default();
        skips.unless_recent(BucketId(1), 0, ready(Ok(()))).await.unwrap();

        for (bucket, now_ms, asks) in [(1, 1, false), (2, 1, true), (2, 2, true), (1, REMEMBERED_MS, true)] {
            let outcome = skips.unless_recent(BucketId(bucket), now_ms, ready(Err(RouteError::NoSuchBucket))).await;
            assert_eq!(outcome.is_err(), asks, "bucket {bucket} at {now_ms} ms");
        }
    }
}
