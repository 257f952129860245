//! Reads blocks from a local file or another node, whichever form it has.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::pressure::PROGRESS_TIMEOUT;

use super::link::HolderLink;
use super::local::LocalFile;
use super::outline::BlobOutline;
use super::rpc;
use crate::content::BlockCutter;
use crate::format::{self, BLOCK};
use crate::peer;
use crate::protocol::{FragmentRequest, FragmentSelection};
use crate::{BlobForm, HeldBlob, fragment};

type BlockStream = BoxStream<'static, Result<Bytes, CallError>>;
pub(super) type ShareStream = BoxStream<'static, Result<ShareEvent, CallError>>;

#[derive(Clone)]
pub(super) enum ShareSource {
    File(Arc<dyn LocalFile>),
    Node(Arc<HolderLink>, GroupId),
}

/// What to read from a source whose form is not certain.
pub(super) struct HolderRequest {
    pub k: CodeWidth,
    /// What to read if it has a fragment of this code.
    pub stripes: Range<u64>,
    /// What to read if it has a copy.
    pub blocks: Range<u64>,
    /// Whether to request each block of a copy separately, and skip those that fail.
    pub singly: bool,
}

pub(super) enum ShareEvent {
    /// What the source has. This is the first event.
    Form(BlobForm),
    /// A block of a stripe. Those of a copy count as the blocks of data seats.
    Share { stripe: u64, seat: Seat, block: Bytes },
}

impl ShareSource {
    /// Reads the footer. `precedes_whole_read` lets a node read a small file in the same pass.
    pub async fn describe(self, id: BlobId, precedes_whole_read: bool) -> Result<(BlobForm, BlobOutline), CallError> {
        match self {
            Self::File(file) => Ok((file.held().form, BlobOutline::of(id, &*file))),
            Self::Node(link, group) => {
                let blocks = precedes_whole_read.then_some(FragmentSelection::READ_AHEAD);
                let request = FragmentRequest { group, id, footer: true, blocks };
                let (response, _) = rpc::request(&*link.service, request, peer::PROGRESS_TIMEOUT).await?;
                Ok((response.held.form, response.into_outline(id)?))
            }
        }
    }

    /// Whether its blocks cross no network. Their reader has then checked them against the checksums of the upload.
    pub fn is_local(&self) -> bool {
        match self {
            Self::File(_) => true,
            Self::Node(link, _) => link.is_local,
        }
    }

    pub fn is_late(&self) -> bool {
        matches!(self, Self::Node(link, _) if link.is_late())
    }

    pub fn mark_late(&self) {
        if let Self::Node(link, _) = self {
            link.mark_late();
        }
    }

    /// Streams the requested blocks, if the source's footer agrees with `outline`.
    pub fn shares(self, outline: Arc<BlobOutline>, request: HolderRequest) -> ShareStream {
        let opened = async move {
            let (form, blocks) = self.open(&outline, request.k, request.stripes.clone()).await?;
            let shares = match form {
                BlobForm::Copy => self.shares_of_copy(outline, request),
                BlobForm::Fragment(kind) => numbered(blocks, request.stripes, move |stripe| (stripe, kind.seat)),
            };
            Ok::<_, CallError>(stream::once(ready(Ok(ShareEvent::Form(form)))).chain(shares))
        };
        stream::once(opened).try_flatten().boxed()
    }

    /// Returns the source's form and, if that is a fragment of code `k`, its block of each of `stripes`.
    async fn open(
        &self,
        outline: &BlobOutline,
        k: CodeWidth,
        stripes: Range<u64>,
    ) -> Result<(BlobForm, BlockStream), CallError> {
        let differs = || CallError::Malformed { reason: "the footer differs from another holder's".to_owned() };
        match self {
            Self::File(file) if !outline.describes(&**file) => Err(differs()),
            Self::File(file) => match file.held().form {
                form @ BlobForm::Fragment(kind) if kind.k == k => Ok((form, file.fragment_blocks(stripes))),
                form => Ok((form, stream::empty().boxed())),
            },
            Self::Node(link, group) => {
                let blocks = Some(FragmentSelection { k, seat: None, stripes: stripes.clone() });
                let request = FragmentRequest { group: *group, id: outline.id, footer: false, blocks };
                // The assembler gives up earlier, by a clock that stops while its own reader is not waiting.
                let (response, chunks) = rpc::request(&*link.service, request, 2 * PROGRESS_TIMEOUT).await?;
                let HeldBlob { len, form } = response.held;
                if len != outline.len || response.table_sum != outline.table_sum {
                    return Err(differs());
                }
                match form {
                    BlobForm::Fragment(kind) if !kind.is_valid() => Err(differs()),
                    BlobForm::Fragment(kind) if kind.k == k => {
                        Ok((form, cut(chunks, stripes.map(move |stripe| fragment::block_len(len, kind, stripe)))))
                    }
                    _ => Ok((form, stream::empty().boxed())),
                }
            }
        }
    }

    fn shares_of_copy(self, outline: Arc<BlobOutline>, request: HolderRequest) -> ShareStream {
        let width = u64::from(request.k.0);
        let blocks = request.blocks.start..request.blocks.end.min(format::blocks(outline.len));
        let read = move |blocks: Range<u64>| {
            let chunks = stream::once(self.clone().read_copy(outline.id, blocks.clone())).try_flatten().boxed();
            let outline = outline.clone();
            let cut = cut(chunks, blocks.clone().map(move |number| outline.block_len(number)));
            numbered(cut, blocks, move |number| (number / width, Seat((number % width) as u8)))
        };
        if !request.singly {
            return read(blocks);
        }
        stream::iter(blocks)
            .flat_map(move |number| read(number..number + 1))
            .filter(|share| ready(share.is_ok()))
            .boxed()
    }

    async fn read_copy(self, id: BlobId, blocks: Range<u64>) -> Result<BlockStream, CallError> {
        let (first, end) = (blocks.start * BLOCK as u64, blocks.end * BLOCK as u64);
        match self {
            Self::File(file) => Ok(file.copy_bytes(first..end)),
            Self::Node(link, group) => Ok(peer::read_from(&*link.service, group, id, (first, end - first)).await?.1),
        }
    }
}

/// Cuts chunks into blocks of the given lengths.
fn cut(chunks: BlockStream, lens: impl Iterator<Item = usize> + Send + 'static) -> BlockStream {
    let blocks = stream::try_unfold((BlockCutter::new(chunks), lens), |(mut cutter, mut lens)| async move {
        let Some(len) = lens.next() else { return Ok(None) };
        let block = cutter.cut(len).await?;
        if block.len() == len { Ok(Some((block, (cutter, lens)))) } else { Err(CallError::Aborted) }
    });
    blocks.boxed()
}

/// Labels each block with the stripe and seat that `place` gives for its number.
fn numbered(
    blocks: BlockStream,
    numbers: Range<u64>,
    place: impl Fn(u64) -> (u64, Seat) + Send + 'static,
) -> ShareStream {
    let share = move |(block, number): (Result<Bytes, CallError>, u64)| {
        let (stripe, seat) = place(number);
        block.map(|block| ShareEvent::Share { stripe, seat, block })
    };
    blocks.zip(stream::iter(numbers)).map(share).boxed()
}
