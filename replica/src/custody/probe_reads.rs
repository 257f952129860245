//! Reads files to their ends for [probes](super::probe). A read continues between the requests that wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::blob::BlobStore;

const CONCURRENCY: usize = 4;
/// A read and its result are kept for at least this long after the last request for them.
const RETENTION: Duration = Duration::from_secs(300);

/// Resolves to whether the file is intact.
type FileRead = Shared<BoxFuture<'static, Result<bool, CallError>>>;

pub(super) struct ProbeReads {
    permits: Arc<Semaphore>,
    state: Mutex<ReadTable>,
}

struct ReadTable {
    /// Each read, with the time of the last request for it.
    reads: BTreeMap<(GroupId, BlobId), (FileRead, Instant)>,
    pruned: Instant,
}

impl Default for ProbeReads {
    fn default() -> Self {
        let table = ReadTable { reads: BTreeMap::new(), pruned: Instant::now() };
        Self { permits: Arc::new(Semaphore::new(CONCURRENCY)), state: Mutex::new(table) }
    }
}

impl ProbeReads {
    /// Whether the file is intact. A failure is not remembered, because repair may replace the file.
    pub async fn is_intact(&self, blobs: &BlobStore, group: GroupId, blob: BlobId) -> Result<bool, CallError> {
        let result = self.join(blobs, group, blob).await;
        if result != Ok(true) {
            self.state.lock().reads.remove(&(group, blob));
        }
        result
    }

    fn join(&self, blobs: &BlobStore, group: GroupId, blob: BlobId) -> FileRead {
        let now = Instant::now();
        let mut table = self.state.lock();
        if table.pruned + RETENTION <= now {
            table.reads.retain(|_, (_, requested)| now < *requested + RETENTION);
            table.pruned = now;
        }

        let start = || (self.start(blobs.clone(), group, blob), now);
        let (read, requested) = table.reads.entry((group, blob)).or_insert_with(start);
        *requested = now;
        read.clone()
    }

    fn start(&self, blobs: BlobStore, group: GroupId, blob: BlobId) -> FileRead {
        let permits = self.permits.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let _permit = permits.acquire().await;
            match blobs.verify_stored(group, blob).await {
                Ok(held) => Ok(held.is_some()),
                Err(error) if error.is_bad_copy() => Ok(false),
                Err(error) => Err(CallError::from(error)),
            }
        }));
        async move { task.await.map_err(CallError::unavailable)? }.boxed().shared()
    }
}
