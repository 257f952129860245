//! The frames of a shared connection and their encoding.
//!
//! ```text
//! length of the rest u32 LE | kind u8 | id u32 LE | path length u8 | path | head length u32 LE | head | payload
//! ```
//! Only requests have a path.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

/// Maximum combined size of head and payload. Longer messages use their own connection.
pub const SHARED_MAX: usize = 256 << 10;
/// Length, kind, id, and the lengths of path and head.
const PREFIX: usize = 4 + 1 + 4 + 1 + 4;
/// Nothing longer is accepted: the largest head and payload, and the longest path.
const REST_MAX: usize = PREFIX + SHARED_MAX + 255;
/// Frames are batched up to this many bytes per write.
const GATHER: usize = 128 << 10;
/// A longer frame is written from where it is, because copying it into the batch costs more than a system call.
const COPIED_MAX: usize = 48 << 10;
/// The size of one read, in bytes.
const READ: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    Ask,
    /// A successful response.
    Answer,
    /// An error response, whose head is a [`CallError`](crate::error::CallError).
    Refusal,
    /// The response is too long for a shared connection. The client must retry on a dedicated one.
    TooLong,
    /// The client no longer waits for the response.
    Cancel,
    /// The server is shutting down, and the client must send no new requests.
    GoAway,
    /// A liveness probe.
    Ping,
    /// The reply to a `Ping`.
    Pong,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub kind: FrameKind,
    /// The ID of the request that the frame belongs to.
    pub id: u32,
    /// Empty except in requests.
    pub path: Bytes,
    pub head: Bytes,
    pub payload: Bytes,
}

impl Frame {
    /// Creates a frame with only a kind and an ID.
    pub fn bare(kind: FrameKind, id: u32) -> Self {
        Self { kind, id, path: Bytes::new(), head: Bytes::new(), payload: Bytes::new() }
    }

    /// Bytes on the wire.
    pub fn size(&self) -> usize {
        PREFIX + self.path.len() + self.head.len() + self.payload.len()
    }

    /// Appends the encoded frame to `into`.
    pub fn put(&self, into: &mut BytesMut) {
        into.reserve(self.size());
        self.put_prefix(into);
        into.put_slice(&self.head);
        into.put_slice(&self.payload);
    }

    /// Appends all that precedes the head.
    fn put_prefix(&self, into: &mut BytesMut) {
        into.put_u32_le((self.size() - 4) as u32);
        into.put_u8(match self.kind {
            FrameKind::Ask => 1,
            FrameKind::Answer => 2,
            FrameKind::Refusal => 3,
            FrameKind::TooLong => 4,
            FrameKind::Cancel => 5,
            FrameKind::GoAway => 6,
            FrameKind::Ping => 7,
            FrameKind::Pong => 8,
        });
        into.put_u32_le(self.id);
        into.put_u8(self.path.len() as u8);
        into.put_slice(&self.path);
        into.put_u32_le(self.head.len() as u32);
    }

    /// Removes and returns the first frame of `buffer`, if it is complete.
    pub fn take(buffer: &mut BytesMut) -> io::Result<Option<Self>> {
        let broken = || io::Error::new(io::ErrorKind::InvalidData, "malformed frame on a shared connection");
        if buffer.len() < 4 {
            return Ok(None);
        }
        let rest = u32::from_le_bytes(buffer[..4].try_into().expect("4 bytes")) as usize;
        if !(PREFIX - 4..=REST_MAX).contains(&rest) {
            return Err(broken());
        }
        if buffer.len() < 4 + rest {
            if buffer.capacity() < 4 + rest {
                buffer.reserve(4 + rest - buffer.len() + READ / 8);
            }
            return Ok(None);
        }
        let mut frame = buffer.split_to(4 + rest).freeze();
        frame.advance(4);
        let kind = match frame.get_u8() {
            1 => FrameKind::Ask,
            2 => FrameKind::Answer,
            3 => FrameKind::Refusal,
            4 => FrameKind::TooLong,
            5 => FrameKind::Cancel,
            6 => FrameKind::GoAway,
            7 => FrameKind::Ping,
            8 => FrameKind::Pong,
            _ => return Err(broken()),
        };
        let id = frame.get_u32_le();
        let path = usize::from(frame.get_u8());
        if frame.len() < path + 4 {
            return Err(broken());
        }
        let path = frame.split_to(path);
        let head = frame.get_u32_le() as usize;
        if frame.len() < head {
            return Err(broken());
        }
        let head = frame.split_to(head);
        Ok(Some(Self { kind, id, path, head, payload: frame }))
    }
}

/// The sending end of the queue of frames to write. Cheap to clone.
#[derive(Clone)]
pub struct Outbox {
    frames: mpsc::UnboundedSender<Frame>,
    bytes: std::sync::Arc<AtomicUsize>,
}

/// The receiving end of an [`Outbox`].
pub struct FrameWriter {
    frames: mpsc::UnboundedReceiver<Frame>,
    bytes: std::sync::Arc<AtomicUsize>,
}

/// Creates a queue of outgoing frames.
pub fn outbox() -> (Outbox, FrameWriter) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let bytes = std::sync::Arc::new(AtomicUsize::new(0));
    (Outbox { frames: sender, bytes: bytes.clone() }, FrameWriter { frames: receiver, bytes })
}

impl Outbox {
    /// Queues a frame and returns whether the connection is still open.
    pub fn put(&self, frame: Frame) -> bool {
        self.bytes.fetch_add(frame.size(), Ordering::Relaxed);
        self.frames.send(frame).is_ok()
    }

    /// Bytes that wait to be written.
    pub fn waiting(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl FrameWriter {
    /// Writes queued frames in batches. Returns once every [`Outbox`] is dropped and everything is written.
    pub async fn write_to(mut self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (mut batch, mut buffer) = (Vec::new(), BytesMut::new());
        while self.frames.recv_many(&mut batch, 256).await > 0 {
            // Yield, so that tasks about to send a request can share the TCP segment. Responses are batched naturally.
            if batch.iter().any(|frame| frame.kind == FrameKind::Ask) {
                tokio::task::yield_now().await;
            }
            while let Ok(frame) = self.frames.try_recv() {
                batch.push(frame);
            }
            for frame in batch.drain(..) {
                self.bytes.fetch_sub(frame.size(), Ordering::Relaxed);
                if frame.size() > COPIED_MAX {
                    frame.put_prefix(&mut buffer);
                    to.write_all_buf(&mut Buf::chain(&buffer[..], frame.head).chain(frame.payload)).await?;
                    buffer.clear();
                    continue;
                }
                frame.put(&mut buffer);
                if buffer.len() >= GATHER {
                    to.write_all(&buffer).await?;
                    buffer.clear();
                }
            }
            to.write_all(&buffer).await?;
            to.flush().await?;
            match buffer.capacity() > 2 * GATHER {
                true => buffer = BytesMut::new(),
                false => buffer.clear(),
            }
        }
        to.shutdown().await
    }
}

pub struct FrameReader<R> {
    from: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(from: R) -> Self {
        Self { from, buffer: BytesMut::new() }
    }

    /// The next frame; `None` at the end of the stream.
    /// `on_partial` is called whenever it has to wait for the rest of a frame.
    pub async fn next(&mut self, mut on_partial: impl FnMut()) -> io::Result<Option<Frame>> {
        loop {
            if let Some(frame) = Frame::take(&mut self.buffer)? {
                return Ok(Some(frame));
            }
            if !self.buffer.is_empty() {
                on_partial();
            }
            // While frames still reference the buffer, reserving space allocates a new one.
            if self.buffer.capacity() - self.buffer.len() < READ / 8 && self.buffer.len() < READ / 8 {
                self.buffer.reserve(READ);
            }
            if self.from.read_buf(&mut self.buffer).await? == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(io::ErrorKind::UnexpectedEof.into()),
                };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_frame() -> impl Strategy<Value = Frame> {
        let kinds = [
            FrameKind::Ask,
            FrameKind::Answer,
            FrameKind::Refusal,
            FrameKind::TooLong,
            FrameKind::Cancel,
            FrameKind::GoAway,
            FrameKind::Ping,
            FrameKind::Pong,
        ];
        let bytes = |max| prop::collection::vec(any::<u8>(), 0..max).prop_map(Bytes::from);
        (prop::sample::select(kinds.to_vec()), any::<u32>(), bytes(20), bytes(200), bytes(400))
            .prop_map(|(kind, id, path, head, payload)| Frame { kind, id, path, head, payload })
    }

    proptest! {
        #[test]
        fn what_was_put_is_taken_however_it_is_cut(frames in prop::collection::vec(any_frame(), 0..8), cut in 1usize..99) {
            let mut all = BytesMut::new();
            frames.iter().for_each(|frame| frame.put(&mut all));
            let (mut buffer, mut taken) = (BytesMut::new(), Vec::new());
            for piece in all.chunks(cut) {
                buffer.extend_from_slice(piece);
                while let Some(frame) = Frame::take(&mut buffer).unwrap() {
                    taken.push(frame);
                }
            }
            prop_assert!(buffer.is_empty());
            prop_assert_eq!(taken, frames);
        }

        #[test]
        fn nothing_makes_it_panic_or_hoard(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(Some(_)) = Frame::take(&mut buffer) {}
            prop_assert!(buffer.capacity() <= 2 * REST_MAX);
        }
    }
}
