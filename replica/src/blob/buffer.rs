//! A pool of reusable buffers, so that none is zeroed or faulted in twice. They are aligned for direct I/O.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;

use crate::file::ALIGNED;

/// The size of a buffer in bytes: whole blocks, and a multiple of [`ALIGNED`].
pub(super) const RUN: usize = 256 << 10;
/// The total size of the pool in bytes. The kernel only backs the buffers that have been used.
const POOL_BYTES: usize = 16 << 20;
const HUGE_PAGE: usize = 2 << 20;

/// Buffers of [`RUN`] bytes.
pub(super) struct Buffers {
    /// Allocated for the first blob, and used as a stack.
    free: LazyLock<Mutex<Vec<BytesMut>>>,
}

impl Buffers {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { free: LazyLock::new(Self::make) })
    }

    fn make() -> Mutex<Vec<BytesMut>> {
        let mut all = aligned(POOL_BYTES, HUGE_PAGE);
        // Use huge pages, because each page of a direct write is pinned and passed to the device separately.
        #[cfg(target_os = "linux")]
        // SAFETY: we own the memory, and this advice does not change its content. If it is ignored, pages stay small.
        unsafe {
            libc::madvise(all.as_mut_ptr().cast(), POOL_BYTES, libc::MADV_HUGEPAGE);
        }
        Mutex::new((0..POOL_BYTES / RUN).rev().map(|number| all.split_off(number * RUN)).collect())
    }

    /// Returns a buffer with arbitrary content. Small buffers are allocated on demand, as are all buffers while the
    /// pool is empty.
    pub fn take(self: &Arc<Self>, len: usize) -> Buffer {
        debug_assert!(len <= RUN);
        match (len >= RUN / 2).then(|| self.free.lock().pop()).flatten() {
            Some(bytes) => Buffer { bytes, len, home: Some(self.clone()) },
            None => Buffer { bytes: aligned(len, ALIGNED), len, home: None },
        }
    }
}

fn aligned(len: usize, to: usize) -> BytesMut {
    let mut bytes = BytesMut::zeroed(len + to);
    bytes.advance(bytes.as_ptr().align_offset(to));
    bytes.truncate(len);
    bytes
}

/// A buffer that returns to the pool when the last [`Bytes`] referring to it is dropped.
pub(super) struct Buffer {
    bytes: BytesMut,
    len: usize,
    home: Option<Arc<Buffers>>,
}

impl Buffer {
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[..self.len]
    }

    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(home) = &self.home {
            home.free.lock().push(std::mem::take(&mut self.bytes));
        }
    }
}

/// Bytes in a sequence of buffers, all of which are full except the last.
#[derive(Default)]
pub(super) struct BufferBatch {
    runs: Vec<Buffer>,
    len: usize,
}

impl BufferBatch {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn extend(&mut self, buffers: &Arc<Buffers>, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.len % RUN;
            if filled == 0 {
                self.runs.push(buffers.take(RUN));
            }
            let (piece, rest) = bytes.split_at(bytes.len().min(RUN - filled));
            self.runs[self.len / RUN].bytes_mut()[filled..][..piece.len()].copy_from_slice(piece);
            self.len += piece.len();
            bytes = rest;
        }
    }

    /// Removes and returns the full buffers.
    pub fn take_full(&mut self) -> Self {
        self.take_full_up_to(usize::MAX)
    }

    /// As [`take_full`](Self::take_full), for as many as fit in `bytes`, or else for one.
    pub fn take_full_up_to(&mut self, bytes: usize) -> Self {
        let full = self.len.min(bytes.max(RUN)) / RUN;
        self.len -= full * RUN;
        Self { runs: self.runs.drain(..full).collect(), len: full * RUN }
    }

    /// The bytes of `range`, as one slice per buffer.
    pub fn slices(&self, range: Range<usize>) -> Vec<&[u8]> {
        let within = |number: usize, at: usize| at.saturating_sub(number * RUN).min(RUN);
        let runs = self.runs.iter().enumerate();
        runs.map(|(number, run)| &run.as_ref()[within(number, range.start)..within(number, range.end)])
            .filter(|slice| !slice.is_empty())
            .collect()
    }
}
