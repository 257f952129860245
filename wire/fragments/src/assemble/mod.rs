//! Reads a blob from whatever copies and fragments its holders have.
//!
//! It goes by files, not by the index, so a holder may switch between a copy and a fragment at any moment. Sources are
//! chosen for each stripe, so bad blocks in different stripes lose nothing. No block is returned before it matches the
//! checksum that it got at the upload.
//!
//! From the bottom up: [`rpc`] (the request), [`link`] (a node), [`local`] (a file), [`source`] (either of them),
//! [`outline`] (the checksums), [`stripe`] (checking and rebuilding), [`choice`] (whom to ask), [`holder`] (one source
//! during a read), [`assembler`] (the read).
//!
//! A failure proves nothing about the blob, because a holder may only have been unreachable.

mod assembler;
mod choice;
mod holder;
mod link;
mod local;
mod outline;
pub mod rpc;
mod source;
mod stripe;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;

pub use assembler::BlobAssembler;
use bytes::Bytes;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
pub use holder::BlobHolder;
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use holdfast_wire::request::FooterExcerpt;
pub use link::HolderLink;
pub use local::LocalFile;
pub use outline::{BlobOutline, excerpt, table_sum};

use crate::content::BlobContent;
use crate::peer::FetchError;
use crate::{BlobForm, format, fragment};

/// Streams `range` of a blob, clamped to its length. Nothing is requested before the stream is polled.
///
/// `holders` are in the order of preference, and the first that responds determines the checksums. The only error is
/// [`CallError::NotHeld`].
pub fn read(holders: Vec<BlobHolder>, id: BlobId, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
    let opened = async move { BlobAssembler::open(holders, id).await.map(|assembler| assembler.read(range)) };
    stream::once(opened).try_flatten().map_err(move |error| not_held(id, &error)).boxed()
}

/// As [`read`], with the checksums from an [`excerpt`] for `range`, which saves a request.
pub fn read_with_footer(
    holders: Vec<BlobHolder>,
    id: BlobId,
    footer: FooterExcerpt,
    range: Range<u64>,
) -> BoxStream<'static, Result<Bytes, CallError>> {
    let assembler = BlobAssembler::new(holders, BlobOutline::of_excerpt(id, footer));
    assembler.read(range).map_err(move |error| not_held(id, &error)).boxed()
}

/// The whole blob from `holders`, as for [`read`]. Its first stripe has been assembled on return.
///
/// # Errors
/// [`FetchError::Holder`] if no holder has a valid footer, and [`FetchError::NoGoodBlock`] if they have too few blocks.
pub async fn whole(holders: Vec<BlobHolder>, id: BlobId) -> Result<BlobContent, FetchError> {
    let assembler = BlobAssembler::open_whole(holders, id).await?;
    let outline = assembler.outline().clone();
    Ok(content_of(outline, started(assembler.read(0..u64::MAX)).await?))
}

/// The whole blob from open files; `None` if they include neither a copy nor enough fragments of one code.
pub fn from_files(id: BlobId, files: Vec<impl LocalFile>) -> Option<BlobContent> {
    let outline = files.iter().map(|file| BlobOutline::of(id, file)).find(|outline| suffice(&files, outline))?;
    let assembler = BlobAssembler::new(files.into_iter().map(BlobHolder::file).collect(), outline.clone());
    Some(content_of(outline, assembler.read(0..u64::MAX)))
}

/// Waits for the first chunk, so that a read which cannot begin fails before its response is sent.
pub async fn started<E: Send + 'static>(
    mut chunks: BoxStream<'static, Result<Bytes, E>>,
) -> Result<BoxStream<'static, Result<Bytes, E>>, E> {
    Ok(match chunks.try_next().await? {
        Some(first) => stream::once(ready(Ok(first))).chain(chunks).boxed(),
        None => stream::empty().boxed(),
    })
}

/// Whether the files that agree with `outline` rebuild the blob if their blocks are intact.
fn suffice(files: &[impl LocalFile], outline: &BlobOutline) -> bool {
    let mut kinds = BTreeSet::new();
    for file in files.iter().filter(|file| outline.describes(*file)) {
        match file.held().form {
            BlobForm::Copy => return true,
            BlobForm::Fragment(kind) => kinds.extend((fragment::blocks_len(outline.len, kind) > 0).then_some(kind)),
        }
    }
    // A blob of fewer than `k` blocks needs only as many fragments as it has blocks.
    kinds.iter().any(|kind| {
        let seats = kinds.iter().filter(|other| other.k == kind.k).count() as u64;
        seats >= format::blocks(outline.len).min(kind.k.0.into())
    })
}

fn content_of(outline: BlobOutline, chunks: BoxStream<'static, Result<Bytes, FetchError>>) -> BlobContent {
    let BlobOutline { id, len, created_ms, table, .. } = outline;
    BlobContent { len, created_ms, table, bytes: chunks.map_err(move |error| not_held(id, &error)).boxed() }
}

fn not_held(blob: BlobId, error: &FetchError) -> CallError {
    tracing::warn!(%blob, %error, "failed to assemble a blob");
    CallError::NotHeld
}
