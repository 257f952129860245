//! The framing of blobs and snapshots between processes: data frames, then one end frame. A body without a valid end
//! frame is discarded.
//!
//! ```text
//! data      0x01 | length u32 LE | bytes
//! end       0x02 | total u64 LE  | xxh3-64 of all bytes, u64 LE
//! idle      0x04
//! unhashed  0x05 | length u32 LE | bytes
//! digest    0x06 | total u64 LE  | digest u64 LE
//! ```
//! An idle frame says that the sender is alive, and is read as an empty chunk. Releases before format 3 reject it.
//!
//! If both sides compute other checksums of the bytes anyway, a body can consist of unhashed frames and end with a
//! digest of those checksums, which the receiver must compare with its own. A node's heartbeat says whether it can.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use holdfast_wire_sum::Sum;

use crate::error::CallError;

const DATA: u8 = 1;
const END: u8 = 2;
const IDLE: u8 = 4;
const UNHASHED: u8 = 5;
const DIGEST: u8 = 6;
const DATA_HEAD: usize = 5;
const END_FRAME: usize = 17;
/// Maximum size of a data frame. Longer chunks are split.
const FRAME_MAX: usize = 1 << 20;

/// Frames a stream of chunks. An error in it ends the framed stream with that error and no end frame.
pub struct Framer<S> {
    chunks: S,
    queue: VecDeque<Bytes>,
    frames: Frames,
    done: bool,
}

/// Builds the frames of one body once, for any number of receivers.
#[derive(Default)]
pub struct Frames {
    sum: Sum,
    is_unhashed: bool,
}

impl Frames {
    /// Starts a body whose bytes are not hashed, for a receiver that is [`Unframer::comparing_digest`].
    pub fn unhashed() -> Self {
        Self { is_unhashed: true, ..Self::default() }
    }

    /// Returns the data frames for the next chunk.
    pub fn data(&mut self, mut chunk: Bytes) -> Vec<Bytes> {
        self.count(&chunk);
        let mut frames = Vec::with_capacity(2);
        while !chunk.is_empty() {
            let piece = chunk.split_to(chunk.len().min(FRAME_MAX));
            frames.extend([self.data_head(piece.len()), piece]);
        }
        frames
    }

    /// As [`data`](Self::data) for several chunks, which share one frame if they fit.
    pub fn gathered(&mut self, chunks: &[Bytes]) -> Vec<Bytes> {
        let len: usize = chunks.iter().map(Bytes::len).sum();
        if !(1..=FRAME_MAX).contains(&len) {
            return chunks.iter().flat_map(|chunk| self.data(chunk.clone())).collect();
        }
        chunks.iter().for_each(|chunk| self.count(chunk));
        std::iter::once(self.data_head(len)).chain(chunks.iter().filter(|chunk| !chunk.is_empty()).cloned()).collect()
    }

    /// Returns an idle frame.
    pub fn idle() -> Bytes {
        Bytes::from_static(&[IDLE])
    }

    /// Returns the last frame. Only an [`unhashed`](Self::unhashed) body carries `digest`.
    pub fn end(&self, digest: u64) -> Bytes {
        let [total, hash] = self.sum.close();
        let (kind, check) = if self.is_unhashed { (DIGEST, digest) } else { (END, hash) };
        let mut end = BytesMut::with_capacity(END_FRAME);
        end.put_u8(kind);
        end.put_u64_le(total);
        end.put_u64_le(check);
        end.freeze()
    }

    fn count(&mut self, chunk: &[u8]) {
        if self.is_unhashed { self.sum.skip(chunk.len()) } else { self.sum.update(chunk) }
    }

    fn data_head(&self, len: usize) -> Bytes {
        let mut head = BytesMut::with_capacity(DATA_HEAD);
        head.put_u8(if self.is_unhashed { UNHASHED } else { DATA });
        head.put_u32_le(len as u32);
        head.freeze()
    }
}

impl<S> Framer<S> {
    pub fn new(chunks: S) -> Self {
        Self { chunks, queue: VecDeque::new(), frames: Frames::default(), done: false }
    }
}

impl<S> Stream for Framer<S>
where
    S: Stream<Item = Result<Bytes, CallError>> + Unpin,
{
    type Item = Result<Bytes, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(bytes) = self.queue.pop_front() {
                return Poll::Ready(Some(Ok(bytes)));
            }
            if self.done {
                return Poll::Ready(None);
            }
            match ready!(self.chunks.poll_next_unpin(cx)) {
                Some(Ok(chunk)) => self.queue = self.frames.data(chunk).into(),
                Some(Err(error)) => {
                    self.done = true;
                    return Poll::Ready(Some(Err(error)));
                }
                None => {
                    self.done = true;
                    return Poll::Ready(Some(Ok(self.frames.end(0))));
                }
            }
        }
    }
}

/// The inverse of [`Framer`]. Yields the bytes, then an error unless a valid end frame follows them.
pub struct Unframer {
    bytes: BoxStream<'static, Result<Bytes, CallError>>,
    /// Bytes received and not yet parsed: a frame's head may be spread over chunks.
    buffer: BytesMut,
    chunk: Bytes,
    /// Bytes of the current data frame still to come.
    left: usize,
    sum: Sum,
    /// Whether the body consists of unhashed frames; `None` while it may be of either kind.
    is_unhashed: Option<bool>,
    digest: Option<u64>,
    done: bool,
}

impl Unframer {
    /// Reads frames from `bytes`.
    pub fn new(bytes: BoxStream<'static, Result<Bytes, CallError>>) -> Self {
        Self { is_unhashed: Some(false), ..Self::comparing_digest(bytes) }
    }

    /// Also accepts an unhashed body. The caller must discard that unless its [`digest`](Self::digest) matches.
    pub fn comparing_digest(bytes: BoxStream<'static, Result<Bytes, CallError>>) -> Self {
        let (buffer, chunk) = (BytesMut::new(), Bytes::new());
        Self { bytes, buffer, chunk, left: 0, sum: Sum::default(), is_unhashed: None, digest: None, done: false }
    }

    /// The digest with which an unhashed body has ended.
    pub fn digest(&self) -> Option<u64> {
        self.digest
    }

    /// Moves bytes of the chunk into the head buffer until that has `count`.
    fn gather(&mut self, count: usize) -> bool {
        let take = (count.saturating_sub(self.buffer.len())).min(self.chunk.len());
        self.buffer.extend_from_slice(&self.chunk.split_to(take));
        self.buffer.len() >= count
    }

    /// Parses the next piece of the buffered input; `None` if more bytes are needed.
    fn step(&mut self) -> Option<Result<Option<Bytes>, CallError>> {
        if self.left > 0 {
            if self.chunk.is_empty() {
                return None;
            }
            let data = self.chunk.split_to(self.left.min(self.chunk.len()));
            self.left -= data.len();
            match self.is_unhashed {
                Some(true) => self.sum.skip(data.len()),
                Some(false) | None => self.sum.update(&data),
            }
            return Some(Ok(Some(data)));
        }
        if !self.gather(1) {
            return None;
        }
        let kind = self.buffer[0];
        let is_unhashed = matches!(kind, UNHASHED | DIGEST);
        if kind != IDLE && *self.is_unhashed.get_or_insert(is_unhashed) != is_unhashed {
            return Some(Err(malformed("unexpected frame type")));
        }
        match kind {
            DATA | UNHASHED if self.gather(DATA_HEAD) => {
                self.buffer.advance(1);
                self.left = self.buffer.get_u32_le() as usize;
                if self.left == 0 || self.left > FRAME_MAX {
                    return Some(Err(malformed("invalid data frame length")));
                }
                self.step()
            }
            END | DIGEST if self.gather(END_FRAME) => {
                self.buffer.advance(1);
                let ([total, hash], claimed_total) = (self.sum.close(), self.buffer.get_u64_le());
                let check = self.buffer.get_u64_le();
                self.digest = is_unhashed.then_some(check);
                Some(if claimed_total == total && (is_unhashed || check == hash) {
                    Ok(None)
                } else {
                    Err(malformed("body length or checksum mismatch"))
                })
            }
            IDLE => {
                self.buffer.advance(1);
                Some(Ok(Some(Bytes::new())))
            }
            DATA | END | UNHASHED | DIGEST => None,
            _ => Some(Err(malformed("unknown frame type"))),
        }
    }
}

fn malformed(reason: &str) -> CallError {
    CallError::Malformed { reason: reason.to_owned() }
}

impl Stream for Unframer {
    type Item = Result<Bytes, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if self.done {
                return Poll::Ready(None);
            }
            match self.step() {
                Some(Ok(Some(data))) => return Poll::Ready(Some(Ok(data))),
                Some(Ok(None)) => self.done = true,
                Some(Err(error)) => {
                    self.done = true;
                    return Poll::Ready(Some(Err(error)));
                }
                None => match ready!(self.bytes.poll_next_unpin(cx)) {
                    Some(Ok(chunk)) => self.chunk = chunk,
                    Some(Err(error)) => {
                        self.done = true;
                        return Poll::Ready(Some(Err(error)));
                    }
                    None => {
                        self.done = true;
                        return Poll::Ready(Some(Err(CallError::Aborted)));
                    }
                },
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn framed(chunks: &[Vec<u8>]) -> Vec<u8> {
        let chunks: Vec<_> = chunks.iter().map(|c| Ok(Bytes::from(c.clone()))).collect();
        let framer = Framer::new(futures::stream::iter(chunks));
        let pieces: Vec<_> = futures::executor::block_on_stream(framer).map(Result::unwrap).collect();
        pieces.concat()
    }

    fn unframed(bytes: &[u8], cut: usize) -> Result<Vec<u8>, CallError> {
        let pieces: Vec<_> = bytes.chunks(cut.max(1)).map(|c| Ok(Bytes::copy_from_slice(c))).collect();
        let unframer = Unframer::new(futures::stream::iter(pieces).boxed());
        futures::executor::block_on_stream(unframer).collect::<Result<Vec<_>, _>>().map(|all| all.concat())
    }

    #[test]
    fn gathered_chunks_and_idle_frames_leave_the_body_unchanged() {
        for lens in [&[][..], &[0], &[3, 0, 5], &[FRAME_MAX, 1]] {
            let chunks: Vec<Bytes> = lens.iter().map(|len| vec![*len as u8; *len].into()).collect();
            let mut frames = Frames::default();
            let mut all = vec![Frames::idle()];
            all.extend(frames.gathered(&chunks));
            all.extend([Frames::idle(), frames.end(0)]);
            assert!(unframed(&all.concat(), 1000).unwrap() == chunks.concat(), "{lens:?}");
        }
    }

    /// The bytes and the digest, for a receiver that compares digests.
    fn compared(frames: &[Bytes]) -> Result<(Vec<u8>, Option<u64>), CallError> {
        let mut unframer = Unframer::comparing_digest(futures::stream::iter(frames.to_vec()).map(Ok).boxed());
        let chunks = futures::executor::block_on_stream(&mut unframer).collect::<Result<Vec<_>, _>>()?;
        Ok((chunks.concat(), unframer.digest()))
    }

    #[test]
    fn an_unhashed_body_is_accepted_only_together_with_its_digest() {
        let (mut hashed, mut unhashed) = (Frames::default(), Frames::unhashed());
        let [with_hash, without] = [&mut hashed, &mut unhashed].map(|frames| frames.data("holdfast".into()));
        let ended = |data: &[Bytes], end: Bytes| [&[Frames::idle()], data, &[end]].concat();
        assert_eq!(compared(&ended(&without, unhashed.end(7))), Ok((b"holdfast".to_vec(), Some(7))));
        assert_eq!(compared(&ended(&with_hash, hashed.end(7))), Ok((b"holdfast".to_vec(), None)));
        assert_eq!(compared(&[Frames::unhashed().end(7)]), Ok((Vec::new(), Some(7))));

        assert!(unframed(&ended(&without, unhashed.end(7)).concat(), 9).is_err(), "nobody would compare the digest");
        assert!(compared(&ended(&without, hashed.end(7))).is_err());
        assert!(compared(&ended(&with_hash, unhashed.end(7))).is_err());
        assert!(compared(&ended(&[], unhashed.end(7))).is_err(), "the total differs");
        assert_eq!(compared(&without), Err(CallError::Aborted));
    }

    proptest! {
        #[test]
        fn what_was_framed_comes_back(chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..9), cut in 1usize..64) {
            prop_assert_eq!(unframed(&framed(&chunks), cut).unwrap(), chunks.concat());
        }

        #[test]
        fn nothing_short_or_altered_is_accepted(data in prop::collection::vec(any::<u8>(), 1..300), at in any::<prop::sample::Index>(), cut in 1usize..64) {
            let sound = framed(std::slice::from_ref(&data));
            let at = at.index(sound.len());
            prop_assert!(unframed(&sound[..at], cut).is_err());
            let mut altered = sound;
            altered[at] ^= 1;
            prop_assert!(unframed(&altered, cut).is_err());
        }
    }
}
