//! Reads many TLS records in one system call. On its own, rustls reads between 4 KiB and one record at a time.
//!
//! ```text
//! socket ─▶ ReadAhead ─▶ rustls ─▶ BatchedTls ─▶ the caller's buffer
//! ```
//! No more is read ahead than the caller has room for, so one call decrypts nearly all of it. The buffer can therefore
//! belong to the thread. Between calls, a connection keeps about two records at most, and an idle one keeps nothing.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::mem;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use holdfast_wire::seam::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use super::WRITE_MAX;

/// A write may exceed its limit by this many bytes if that completes it. Blocks come with a few bytes of framing, which
/// would otherwise cost both sides another system call.
const WRITE_SLACK: usize = 1 << 10;
/// The most bytes that one system call reads: a peer's longest write, with the headers and tags of its records. They stay
/// in the CPU's cache until they are decrypted.
const READ_MAX: usize = WRITE_MAX + 2 * WRITE_SLACK;

thread_local! {
    /// [`READ_MAX`] bytes, or none before the first use and while a connection has borrowed them.
    static THREAD_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A socket with bytes that have been read from it but not yet consumed.
pub(super) struct ReadAhead {
    socket: Box<dyn Connection>,
    buffer: Vec<u8>,
    /// Whether `buffer` is the thread's.
    is_borrowed: bool,
    /// The part of `buffer` that has not been consumed.
    unread: Range<usize>,
    /// How many more bytes may be read ahead. Zero except during a read of [`BatchedTls`].
    allowance: usize,
}

impl ReadAhead {
    pub fn new(socket: Box<dyn Connection>) -> Self {
        Self::starting_with(Vec::new(), socket)
    }

    /// Puts back `bytes`, which have been read from `socket`.
    pub fn starting_with(bytes: Vec<u8>, socket: Box<dyn Connection>) -> Self {
        Self { socket, unread: 0..bytes.len(), buffer: bytes, is_borrowed: false, allowance: 0 }
    }

    /// Reads from the socket into the thread's buffer. Nothing may be unread.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_borrowed {
            self.buffer = THREAD_BUFFER.take();
            self.buffer.resize(READ_MAX, 0);
            self.is_borrowed = true;
            self.unread = 0..0;
        }

        let mut room = ReadBuf::new(&mut self.buffer[..self.allowance.min(READ_MAX)]);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut room))?;
        self.unread = 0..room.filled().len();
        self.allowance -= self.unread.len();
        Poll::Ready(Ok(()))
    }

    /// Ends a read of [`BatchedTls`], and keeps only the unread bytes.
    fn release(&mut self) {
        self.allowance = 0;
        if !self.is_borrowed && !self.unread.is_empty() {
            return;
        }

        let unread = self.buffer[self.unread.clone()].to_vec();
        self.unread = 0..unread.len();
        let previous = mem::replace(&mut self.buffer, unread);
        if mem::take(&mut self.is_borrowed) {
            THREAD_BUFFER.set(previous);
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            if this.allowance <= into.remaining() {
                return Pin::new(&mut this.socket).poll_read(cx, into);
            }
            ready!(this.poll_fill(cx))?;
        }

        let count = this.unread.len().min(into.remaining());
        into.put_slice(&this.buffer[this.unread.start..][..count]);
        this.unread.start += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// An open TLS connection, which tells its socket how far to read ahead, and rustls how much to encrypt at once.
pub(super) struct BatchedTls {
    stream: TlsStream<ReadAhead>,
    /// The most bytes that are encrypted for one system call, apart from [`WRITE_SLACK`].
    write_max: usize,
}

impl BatchedTls {
    pub fn new(stream: TlsStream<ReadAhead>, write_max: usize) -> Self {
        Self { stream, write_max }
    }

    /// Sets the limit for a write of `len` bytes. A longer write gets no slack, so that it is cut between blocks.
    fn limit_write(&mut self, len: usize) {
        let limit = if len <= self.write_max + WRITE_SLACK { self.write_max.max(len) } else { self.write_max };
        match &mut self.stream {
            TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(limit)),
            TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(limit)),
        }
    }

    /// The bytes of memory that reading ahead holds at present.
    #[cfg(test)]
    pub fn held(&self) -> usize {
        self.stream.get_ref().0.buffer.capacity()
    }
}

impl AsyncRead for BatchedTls {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (socket, _) = self.stream.get_mut();
        socket.allowance = into.remaining().saturating_sub(socket.unread.len());

        let read = Pin::new(&mut self.stream).poll_read(cx, into);
        self.stream.get_mut().0.release();
        read
    }
}

impl AsyncWrite for BatchedTls {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.limit_write(bytes.len());
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.limit_write(slices.iter().map(|slice| slice.len()).sum());
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
