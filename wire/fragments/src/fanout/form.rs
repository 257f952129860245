//! The two forms of an upload, which differ only in the bytes that each node gets.

use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::endpoint::Route;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::frame::Frames;
use holdfast_wire::transport::encode;
use tokio::time::Instant;

use super::feed::FeedSender;
use super::local::{CompleteFile, LocalFile};
use crate::error::BlobError;
use crate::format::BlobTrailer;
use crate::fragment::stripes::StripeCutter;
use crate::protocol::{FragmentWriteHead, WRITE, WRITE_FRAGMENT, WriteHead};

/// A slow client may take longer for a stripe than followers wait for data. They get an idle frame this often, as long as
/// the client sends anything.
const IDLE_FRAME_INTERVAL: Duration = Duration::from_secs(1);

/// What the nodes store of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UploadForm {
    /// Every node stores a copy.
    Copies { len: Option<u64> },
    /// Every node stores a fragment. `seats` has the seat of the local file, if any, and then that of each follower.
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

    /// The route and the head of the request to the follower with this index, of `count` followers.
    pub(super) fn request(&self, follower: usize, count: usize, blob: WriteHead) -> (Route, Bytes) {
        match self {
            Self::Copies { .. } => (WRITE.route, encode(&blob)),
            Self::Fragments { len, k, seats } => {
                let kind = FragmentKind { k: *k, seat: seats[seats.len() - count + follower] };
                (WRITE_FRAGMENT.route, encode(&FragmentWriteHead { blob, len: *len, kind }))
            }
        }
    }
}

/// Passes the body on to the local file and the followers' feeds.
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
    /// Frames that are not hashed end with a digest of the file's checksums. For copies, only a local file has that.
    pub fn new(form: &UploadForm, blob: WriteHead, followers: usize, is_hashed: bool) -> Self {
        let frames = || if is_hashed { Frames::default() } else { Frames::unhashed() };
        match form {
            UploadForm::Copies { .. } => Self::Copies(Box::new(frames())),
            UploadForm::Fragments { len, k, seats } => {
                let trailer = BlobTrailer { group: blob.group, id: blob.id, len: *len, created_ms: blob.created_ms };
                let cutter = Box::new(StripeCutter::new(trailer, *k, seats));
                Self::Fragments { cutter, frames: (0..followers).map(|_| frames()).collect(), idled: Instant::now() }
            }
        }
    }

    pub fn pass_on(
        &mut self,
        chunk: Bytes,
        local: Option<&mut Box<dyn LocalFile>>,
        feeds: &[FeedSender],
    ) -> Result<(), BlobError> {
        match self {
            Self::Copies(frames) => {
                if let Some(local) = local {
                    local.push(&chunk);
                }
                if !feeds.is_empty() {
                    let frames = frames.data(chunk);
                    feeds.iter().for_each(|feed| feed.put(&frames));
                }
            }
            Self::Fragments { cutter, frames, idled } => {
                cutter.push(chunk)?;
                deal(cutter, frames, local, feeds);
                if idled.elapsed() >= IDLE_FRAME_INTERVAL {
                    *idled = Instant::now();
                    feeds.iter().for_each(|feed| feed.put(&[Frames::idle()]));
                }
            }
        }
        Ok(())
    }

    /// Passes on what is left, and ends the feeds.
    pub fn end(
        &mut self,
        mut local: Option<Box<dyn LocalFile>>,
        feeds: &[FeedSender],
    ) -> Result<Option<CompleteFile>, BlobError> {
        let file = match self {
            Self::Copies(frames) => {
                let file = local.map(|local| local.complete(None)).transpose()?;
                let end = frames.end(file.as_ref().map_or(0, |file| file.digest));
                feeds.iter().for_each(|feed| feed.put(std::slice::from_ref(&end)));
                file
            }
            Self::Fragments { cutter, frames, .. } => {
                let mut footers = cutter.end()?.into_iter();
                deal(cutter, frames, local.as_mut(), feeds);
                let file = local.map(|local| local.complete(footers.next())).transpose()?;
                for ((feed, frames), footer) in feeds.iter().zip(frames).zip(footers) {
                    feed.put(&frames.data(Bytes::copy_from_slice(footer.original())));
                    feed.put(&[frames.end(footer.digest())]);
                }
                file
            }
        };
        feeds.iter().for_each(FeedSender::end);
        Ok(file)
    }
}

fn deal(
    cutter: &mut StripeCutter,
    frames: &mut [Frames],
    mut local: Option<&mut Box<dyn LocalFile>>,
    feeds: &[FeedSender],
) {
    let first_follower = usize::from(local.is_some());
    cutter.drain(|position, blocks| {
        if let Some(follower) = position.checked_sub(first_follower) {
            feeds[follower].put(&frames[follower].gathered(blocks));
        } else if let Some(local) = &mut local {
            blocks.iter().for_each(|block| local.push(block));
        }
    });
}
