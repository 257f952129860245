//! The two forms of an upload, which differ only in the bytes that each node gets.

use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::frame::Frames;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::encode;
use tokio::time::Instant;

use super::feed::FeedSender;
use crate::blob::error::BlobError;
use crate::blob::format::BlobTrailer;
use crate::blob::fragment::stripes::StripeCutter;
use crate::blob::peer::{FragmentWriteHead, WRITE, WRITE_FRAGMENT, WriteHead};
use crate::blob::store::BlobStore;
use crate::blob::writer::{BlobWriter, CompleteBlob};

/// A slow client may take longer for a stripe than followers wait for data. They get an idle frame this often, as long as
/// the client sends anything.
const IDLE_FRAME_INTERVAL: Duration = Duration::from_secs(1);

/// What the nodes store of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UploadForm {
    /// Every node stores a copy.
    Copies { len: Option<u64> },
    /// Every node stores a fragment. `seats` has this node's seat, and then that of each follower.
    Fragments { len: u64, k: CodeWidth, seats: Vec<Seat> },
}

impl UploadForm {
    /// The length that the body must have.
    pub(super) fn announced(&self) -> Option<u64> {
        match self {
            Self::Copies { len } => *len,
            Self::Fragments { len, .. } => Some(*len),
        }
    }

    /// How many bytes stay in memory for each byte that waits for a follower. Copies share their chunks, while a block of
    /// a fragment may keep one block of every seat.
    pub(super) fn backlog_weight(&self) -> usize {
        match self {
            Self::Copies { .. } => 1,
            Self::Fragments { seats, .. } => seats.len(),
        }
    }

    /// The path and the head of the request to the follower with this index.
    pub(super) fn request(&self, follower: usize, blob: WriteHead) -> (&'static str, Bytes) {
        match self {
            Self::Copies { .. } => (WRITE, encode(&blob)),
            Self::Fragments { len, k, seats } => {
                let kind = FragmentKind { k: *k, seat: seats[follower + 1] };
                (WRITE_FRAGMENT, encode(&FragmentWriteHead { blob, len: *len, kind }))
            }
        }
    }

    /// Starts this node's file. The bytes are hashed only if a follower has an older release that demands it.
    pub(super) fn begin(
        &self,
        store: &BlobStore,
        group: GroupId,
        id: BlobId,
        is_hashed: bool,
    ) -> Result<(BlobWriter, Distributor), BlobError> {
        let frames = || if is_hashed { Frames::default() } else { Frames::unhashed() };
        match self {
            Self::Copies { .. } => Ok((store.create(group, id)?, Distributor::Copies(Box::new(frames())))),
            Self::Fragments { len, k, seats } => {
                let trailer = BlobTrailer { group, id, len: *len, created_ms: store.0.clock.unix_millis() };
                let writer =
                    BlobWriter::create_cut_fragment(&store.0, trailer, FragmentKind { k: *k, seat: seats[0] })?;
                let cutter = Box::new(StripeCutter::new(trailer, *k, seats));
                let frames = seats[1..].iter().map(|_| frames()).collect();
                Ok((writer, Distributor::Fragments { cutter, frames, idled: Instant::now() }))
            }
        }
    }
}

/// Passes the body on to this node's writer and the followers' feeds.
pub(super) enum Distributor {
    Copies(Box<Frames>),
    Fragments {
        cutter: Box<StripeCutter>,
        /// One for each follower.
        frames: Vec<Frames>,
        /// When the last idle frame was sent.
        idled: Instant,
    },
}

impl Distributor {
    pub fn pass_on(&mut self, chunk: Bytes, own: &mut BlobWriter, feeds: &[FeedSender]) -> Result<(), BlobError> {
        match self {
            Self::Copies(frames) => {
                own.push(&chunk);
                if !feeds.is_empty() {
                    let frames = frames.data(chunk);
                    feeds.iter().for_each(|feed| feed.put(&frames));
                }
            }
            Self::Fragments { cutter, frames, idled } => {
                cutter.push(chunk)?;
                deal(cutter, frames, own, feeds);
                if idled.elapsed() >= IDLE_FRAME_INTERVAL {
                    *idled = Instant::now();
                    feeds.iter().for_each(|feed| feed.put(&[Frames::idle()]));
                }
            }
        }
        Ok(())
    }

    /// Passes on what is left, and ends the feeds.
    pub fn end(&mut self, mut own: BlobWriter, feeds: &[FeedSender]) -> Result<CompleteBlob, BlobError> {
        let own = match self {
            Self::Copies(frames) => {
                let own = own.complete()?;
                let end = frames.end(own.digest());
                feeds.iter().for_each(|feed| feed.put(std::slice::from_ref(&end)));
                own
            }
            Self::Fragments { cutter, frames, .. } => {
                let mut footers = cutter.end()?;
                deal(cutter, frames, &mut own, feeds);
                let own = own.complete_with(footers.remove(0))?;
                for ((feed, frames), footer) in feeds.iter().zip(frames).zip(footers) {
                    feed.put(&frames.data(Bytes::copy_from_slice(footer.original())));
                    feed.put(&[frames.end(footer.digest())]);
                }
                own
            }
        };
        feeds.iter().for_each(FeedSender::end);
        Ok(own)
    }
}

fn deal(cutter: &mut StripeCutter, frames: &mut [Frames], own: &mut BlobWriter, feeds: &[FeedSender]) {
    cutter.drain(|position, blocks| match position.checked_sub(1) {
        None => blocks.iter().for_each(|block| own.push(block)),
        Some(follower) => feeds[follower].put(&frames[follower].gathered(blocks)),
    });
}
