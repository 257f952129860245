//! Decides when to ask the device for more than one chunk at a time, so that concurrent reads do not cost a seek each.
//!
//! What is read ahead goes to the page cache, not to the process's memory.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::extents::Extent;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::error::BlobError;
use super::lanes::begun;
use super::read_budget::ReadPermit;
use super::reader::{BlockFile, BlockSums, READ, block_start};
use super::store::BlobStoreShared;
use crate::file::File;

/// How many bytes a stream requests from a slow device at once. A hard disk transfers them in about the time of a seek.
pub(super) const WINDOW: u64 = 2 << 20;
/// The largest file that is read in one pass. It leaves room for a footer and for the overhead of encryption.
const WHOLE_FILE_MAX: u64 = WINDOW + READ as u64;
/// A stream that has waited this long for a chunk reads ahead by windows. A faster device is left to the kernel's own
/// read-ahead, whose larger pages cost less CPU time.
const SLOW_WAIT: Duration = Duration::from_millis(4);
/// How many chunks are read from the page cache before yielding to other tasks.
const CHUNKS_PER_YIELD: usize = 8;

/// How many bytes of a file its opener expects to read. It affects only the speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedBytes(pub u64);

impl ExpectedBytes {
    /// Only the footer, or too little to matter.
    pub const NONE: Self = Self(0);
    pub const ALL: Self = Self(u64::MAX);

    /// For a range of a blob, whose file may be a copy or a fragment of any code.
    pub fn of_extent(extent: &Extent) -> Self {
        if extent.range.end - extent.range.start >= extent.len.div_ceil(2) { Self::ALL } else { Self::NONE }
    }

    /// Whether a file is better read from its start to its footer than with a seek back from the footer.
    pub(super) fn justifies_one_pass(self, file_len: u64) -> bool {
        file_len <= WHOLE_FILE_MAX.min(self.0.saturating_mul(2))
    }
}

/// Starts to read `range` into the page cache.
///
/// A miss in the page cache may itself have started a read, which this one has to follow before the head moves on. It
/// therefore has lanes of its own, which never wait for data.
pub(super) async fn request(shared: &BlobStoreShared, file: Arc<dyn File>, range: Range<u64>) {
    shared.hinting.run(move || hint(&*file, range)).await;
}

/// As [`request`], on a lane. An error is left to the read that follows.
pub(super) fn hint(file: &dyn File, range: Range<u64>) {
    drop(file.read_ahead(range.start, range.end - range.start));
}

/// Reads from the page cache as far as possible, and stays one chunk ahead while it has to wait for the device.
///
/// The cache is tried for every chunk, because a read on a lane makes the kernel read ahead.
pub(super) struct ReadAhead<F> {
    inner: Arc<BlockFile<F>>,
    /// The offset of the first byte not yet requested.
    next: u64,
    end: u64,
    ahead: Option<StartedChunk>,
    /// The number of chunks that came from the page cache.
    cached: usize,
    /// Where the latest window ends.
    window_end: u64,
    is_device_slow: bool,
}

/// A part of a file that is requested at once.
struct Window {
    range: Range<u64>,
    permit: ReadPermit,
}

impl Window {
    /// Blocks until the last byte is cached, so that a client that pauses holds no permit. An error is left to the
    /// read of that byte's chunk.
    fn await_arrival(self, file: &dyn File) {
        if file.read_exact_at(&mut [0], self.range.end - 1).is_ok() {
            self.permit.arrived();
        }
    }
}

/// A chunk that has been read from the page cache, or is being read on a lane.
enum StartedChunk {
    Cached(Bytes),
    OnLane {
        job: BoxFuture<'static, Result<Bytes, BlobError>>,
        /// Whether it follows other chunks of its window, so that its wait says nothing about the time of a seek.
        is_within_window: bool,
    },
}

impl<F: BlockSums> ReadAhead<F> {
    pub fn new(inner: Arc<BlockFile<F>>, range: Range<u64>) -> Self {
        Self { inner, next: range.start, end: range.end, ahead: None, cached: 0, window_end: 0, is_device_slow: false }
    }

    pub async fn chunk(&mut self) -> Option<Result<Bytes, BlobError>> {
        let started = self.ahead.take().or_else(|| self.start())?;
        match started {
            StartedChunk::Cached(chunk) => {
                self.cached += 1;
                if self.cached.is_multiple_of(CHUNKS_PER_YIELD) {
                    yield_now().await;
                }
                Some(Ok(chunk))
            }
            StartedChunk::OnLane { job, is_within_window } => {
                let began = Instant::now();
                let chunk = job.await;
                if !is_within_window {
                    self.is_device_slow = began.elapsed() >= SLOW_WAIT;
                }

                if chunk.is_err() {
                    self.end = self.next;
                }
                self.ahead = self.start();
                Some(chunk)
            }
        }
    }

    /// Starts to read the next chunk, if there is one.
    fn start(&mut self) -> Option<StartedChunk> {
        let range = self.next_range()?;
        if let Some(chunk) = self.inner.cached(range.clone()) {
            return Some(StartedChunk::Cached(chunk));
        }

        let is_within_window = range.start < self.window_end;
        let window = self.next_window(&range);
        Some(StartedChunk::OnLane { job: begun(self.on_lane(range, window)), is_within_window })
    }

    /// The next chunk: it ends within [`READ`] bytes of the start of its first block.
    fn next_range(&mut self) -> Option<Range<u64>> {
        let first = Some(self.next).filter(|next| *next < self.end)?;
        self.next = (block_start(first) + READ as u64).min(self.end);
        Some(first..self.next)
    }

    /// The window to request for a chunk that is not cached, if any. It has no block beyond the stream's range.
    fn next_window(&mut self, chunk: &Range<u64>) -> Option<Window> {
        if !self.is_device_slow || chunk.start < self.window_end || chunk.end == self.end {
            return None;
        }

        let start = block_start(chunk.start);
        let end = (start + WINDOW).min(self.inner.block_end(self.end));
        let permit = self.inner.shared.read_budget.try_take(end - start)?;
        self.window_end = end;
        Some(Window { range: start..end, permit })
    }

    fn on_lane(&self, range: Range<u64>, window: Option<Window>) -> BoxFuture<'static, Result<Bytes, BlobError>> {
        let inner = self.inner.clone();
        async move {
            let shared = inner.shared.clone();
            if let Some(window) = &window {
                request(&shared, inner.file.clone(), window.range.clone()).await;
            }

            let read = move || {
                let chunk = inner.read(range)?;
                if let Some(window) = window {
                    window.await_arrival(&*inner.file);
                }
                Ok(chunk)
            };
            shared.reading.run(read).await
        }
        .boxed()
    }
}
