//! Buffers that are used again, so that none is zeroed or faulted in twice. They begin where direct input and output
//! wants them to.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;

use crate::file::ALIGNED;

/// Bytes of a buffer: whole blocks, and a multiple of [`ALIGNED`].
pub(super) const RUN: usize = 256 << 10;
/// Bytes of the buffers that are used again. The system gives memory only for those that ever were.
const KEPT: usize = 16 << 20;
const HUGE_PAGE: usize = 2 << 20;

/// Buffers of [`RUN`] bytes.
pub(super) struct Buffers {
    /// Made with the first blob; the next to be used is the last.
    free: LazyLock<Mutex<Vec<BytesMut>>>,
}

impl Buffers {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { free: LazyLock::new(Self::make) })
    }

    fn make() -> Mutex<Vec<BytesMut>> {
        let mut all = aligned(KEPT, HUGE_PAGE);
        // Each page of a direct write is pinned and named to the device by itself.
        #[cfg(target_os = "linux")]
        // SAFETY: the memory is ours, and this advice changes none of it. Where it is not taken, pages stay small.
        unsafe {
            libc::madvise(all.as_mut_ptr().cast(), KEPT, libc::MADV_HUGEPAGE);
        }
        Mutex::new((0..KEPT / RUN).rev().map(|number| all.split_off(number * RUN)).collect())
    }

    /// A buffer whose content is whatever was last in it. Small ones are made to measure, as all are while none is free.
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

/// A buffer; goes back when the last [`Bytes`] of it is dropped.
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

/// Bytes in a row of buffers, all full but the last.
#[derive(Default)]
pub(super) struct Batch {
    runs: Vec<Buffer>,
    len: usize,
}

impl Batch {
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

    /// Takes the buffers out that are full.
    pub fn take_full(&mut self) -> Self {
        let full = self.len / RUN;
        self.len %= RUN;
        Self { runs: self.runs.drain(..full).collect(), len: full * RUN }
    }

    /// Some of the bytes, buffer by buffer.
    pub fn slices(&self, range: Range<usize>) -> Vec<&[u8]> {
        let within = |number: usize, at: usize| at.saturating_sub(number * RUN).min(RUN);
        let runs = self.runs.iter().enumerate();
        runs.map(|(number, run)| &run.as_ref()[within(number, range.start)..within(number, range.end)])
            .filter(|slice| !slice.is_empty())
            .collect()
    }
}
