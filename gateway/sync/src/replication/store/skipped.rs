//! Makes the status show at once that a rule has left out an SSE-KMS object. Only a pass counts such objects, because a
//! count by the sender would cost an entry in the root group for each.

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::ReplicationChange;
use holdfast_wire::request::RootRefusal;

use crate::replication::Replicator;

/// How often the record is read and saved while other senders or the job save it too.
const ATTEMPTS: usize = 5;

impl Replicator {
    /// Must succeed before the object's change is confirmed.
    pub(super) async fn record_skipped(&self, bucket: &Bucket) -> Result<(), RouteError> {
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
