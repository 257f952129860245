//! Buffers that are used again, so that none is zeroed or faulted in twice. They begin where direct input and output
//! wants them to.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::file::ALIGNED;

/// Bytes of a buffer: whole blocks, and a multiple of [`ALIGNED`].
pub(super) const RUN: usize = 256 << 10;

/// Buffers of [`RUN`] bytes.
pub(super) struct Buffers {
    /// How many are kept for later.
    keep: usize,
    free: Mutex<Vec<Box<[u8]>>>,
}

impl Buffers {
    pub fn new(keep: usize) -> Arc<Self> {
        Arc::new(Self { keep, free: Mutex::default() })
    }

    /// A buffer whose content is whatever was last in it. Small ones are made to measure and not kept.
    pub fn take(self: &Arc<Self>, len: usize) -> Buffer {
        debug_assert!(len <= RUN);
        if len < RUN / 2 {
            return Buffer { bytes: vec![0; len].into(), start: 0, len, home: None };
        }
        let bytes = self.free.lock().pop().unwrap_or_else(|| vec![0; RUN + ALIGNED].into());
        let start = bytes.as_ptr().align_offset(ALIGNED);
        Buffer { bytes, start, len, home: Some(self.clone()) }
    }
}

/// A buffer; goes back when the last [`Bytes`] of it is dropped.
pub(super) struct Buffer {
    bytes: Box<[u8]>,
    start: usize,
    len: usize,
    home: Option<Arc<Buffers>>,
}

impl Buffer {
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..][..self.len]
    }

    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[self.start..][..self.len]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let Some(home) = &self.home else { return };
        let mut free = home.free.lock();
        if free.len() < home.keep {
            free.push(std::mem::take(&mut self.bytes));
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
