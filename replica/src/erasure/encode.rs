//! Reduces this node's copies of coded blobs to its fragments. No blob crosses the network for that, and nothing but
//! disk space depends on when it happens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::id::{BlobId, GroupId};
use tokio::time::Instant;

use super::replace::{self, ClaimedShare};
use super::{Erasure, reducible};
use crate::blob::{BlobError, BlobForm, WorkClass};
use crate::custody::Custody;
use crate::custody::unreduced::UnreducedCopy;
use crate::group::RaftGroup;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Works through the queue of unreduced copies, one blob at a time.
pub struct EncodingWorker {
    erasure: Arc<Erasure>,
    /// The groups in which no file could be replaced, and when they are tried again.
    paused: BTreeMap<GroupId, Instant>,
}

impl Worker for EncodingWorker {
    const NAME: &'static str = "encode";

    fn interval(&self) -> Option<Duration> {
        None
    }

    fn throttle(&self) -> Option<Throttle> {
        WorkClass::Maintenance.throttle()
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let (custody, queue) = (&*self.erasure.custody, &self.erasure.custody.unreduced);
        self.paused.retain(|_, until| Instant::now() < *until);
        let mut next = Next::Interval;
        for id in queue.groups() {
            let Ok(group) = custody.member.group(id) else {
                queue.forget(id);
                continue;
            };
            let batch = queue.batch(id, custody.blobs.is_full());
            if batch.is_empty() || self.paused.contains_key(&id) {
                next = if next == Next::Now { next } else { Next::After(RETRY_DELAY) };
                continue;
            }
            next = Next::Now;
            activity.progress(format!("group {id}: {} MiB left", queue.bytes(id) >> 20));
            if let Err(error) = encode_batch(&self.erasure, &group, &batch, activity).await {
                tracing::debug!(group = %id, error, "cannot replace a shard's files at present; will retry");
                activity.failed_in(id, error);
                self.paused.insert(id, Instant::now() + RETRY_DELAY);
            }
        }
        next
    }

    async fn wait(&mut self) {
        self.erasure.custody.unreduced.work.notified().await;
    }
}

impl EncodingWorker {
    pub fn new(erasure: Arc<Erasure>) -> Self {
        Self { erasure, paused: BTreeMap::new() }
    }
}

/// Fails if no file of the group may be replaced. The failures of single blobs are recorded in the queue.
async fn encode_batch(
    erasure: &Erasure,
    group: &RaftGroup,
    batch: &[UnreducedCopy],
    activity: &Activity,
) -> Result<(), String> {
    let custody = &*erasure.custody;
    let (id, mut claims) = (group.id(), Vec::new());
    let mut failed: Vec<BlobId> = Vec::new();
    for copy in batch {
        match custody.blobs.claim(id, copy.blob) {
            Ok(claim) => claims.push(claim),
            // Repair is writing it.
            Err(_) => failed.push(copy.blob),
        }
    }
    let (mut shares, seats) = replace::look_up(custody, group, claims).await.map_err(|error| error.to_string())?;
    if !shares.is_empty() {
        replace::keep_for_descendants(custody, group, &shares).await.map_err(|error| error.to_string())?;
    }
    for blob in reducible::held_back(erasure, id, &shares, &seats).await {
        activity.failed_in(id, format_args!("blob {blob} stays a copy until more voters have verified their files"));
        shares.retain(|share| share.claim.id() != blob);
        failed.push(blob);
    }
    for share in shares {
        if let Err(error) = erasure.coding_class().scope(reduce(custody, &share)).await {
            let blob = share.claim.id();
            tracing::debug!(group = %id, %blob, %error, "failed to encode a blob; will retry");
            activity.failed_in(id, format_args!("failed to encode blob {blob}: {error}"));
            failed.push(blob);
        }
    }
    for copy in batch {
        let retry_at = failed.contains(&copy.blob).then(|| Instant::now() + RETRY_DELAY);
        custody.unreduced.tried(id, *copy, retry_at);
    }
    Ok(())
}

/// Replaces a copy by the fragment that is called for. A file that is missing or bad is left to repair.
async fn reduce(custody: &Custody, ClaimedShare { claim, row, form }: &ClaimedShare) -> Result<(), BlobError> {
    let (group, blob) = (claim.group(), claim.id());
    let Some(BlobForm::Fragment(kind)) = *form else { return Ok(()) };
    if custody.blobs.is_damaged(group, blob) {
        return Ok(());
    }
    match custody.blobs.open_blob(group, blob).await? {
        Some(copy) if copy.len() == row.len => {
            let reduced = claim.reduce(kind, &copy).await;
            copy.close().await;
            reduced
        }
        Some(_) | None => Ok(()),
    }
}
