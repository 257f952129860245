//! The uploads and fallbacks on which this node works, for the [rule of progress](holdfast_fragments::progress).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::store::BlobStore;

type Chunks = BoxStream<'static, Result<Bytes, CallError>>;

#[derive(Default)]
pub(super) struct BlobsInProgress(Mutex<HashMap<BlobId, Weak<BlobProgress>>>);

/// When the work on one blob has last advanced. It is reported until the last reference is dropped.
pub struct BlobProgress {
    all: Arc<BlobsInProgress>,
    blob: BlobId,
    advanced: Mutex<Instant>,
}

impl BlobProgress {
    pub fn advance(&self) {
        *self.advanced.lock() = Instant::now();
    }

    pub fn advanced(&self) -> Instant {
        *self.advanced.lock()
    }

    /// Counts each chunk that is taken from `chunks` as a step. An empty one only says that its sender is alive.
    pub fn counting(self: &Arc<Self>, chunks: Chunks) -> Chunks {
        let progress = self.clone();
        let count = move |chunk: &Result<Bytes, CallError>| {
            if chunk.as_ref().is_ok_and(|chunk| !chunk.is_empty()) {
                progress.advance();
            }
        };
        chunks.inspect(count).boxed()
    }
}

impl Drop for BlobProgress {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        if all.get(&self.blob).is_some_and(|progress| progress.strong_count() == 0) {
            all.remove(&self.blob);
        }
    }
}

impl BlobStore {
    /// Registers work on a blob, or joins the work that is under way.
    pub fn track(&self, blob: BlobId) -> Arc<BlobProgress> {
        let mut all = self.0.in_progress.0.lock();
        if let Some(progress) = all.get(&blob).and_then(Weak::upgrade) {
            return progress;
        }

        let advanced = Mutex::new(Instant::now());
        let progress = Arc::new(BlobProgress { all: self.0.in_progress.clone(), blob, advanced });
        all.insert(blob, Arc::downgrade(&progress));
        progress
    }

    /// Handles [`PROGRESS`](holdfast_fragments::protocol::PROGRESS).
    pub fn idle_time(&self, blob: BlobId) -> Option<Duration> {
        let progress = self.0.in_progress.0.lock().get(&blob)?.clone();
        Some(progress.upgrade()?.advanced().elapsed())
    }

    pub fn blobs_in_progress(&self) -> usize {
        self.0.in_progress.0.lock().len()
    }
}
