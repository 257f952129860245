//! The node's part in reading a blob from copies and fragments, which [`holdfast_fragments::assemble`] does.

mod rpc;
#[cfg(test)]
mod tests;

pub use holdfast_fragments::assemble::{BlobHolder, from_files, read, started, whole};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::{Client, PeerTarget};
pub use rpc::{copy_fragment, serve_fragment, serve_fragment_from};

use crate::blob::peer::FetchError;
use crate::blob::{BlobContent, BlobStore, ExpectedBytes};

/// The [`whole`] blob from the intact blocks of the local file, if there is one, and from `sources`. These are in the
/// order of preference, and each may have a copy, any fragment, or nothing.
pub async fn content(
    store: &BlobStore,
    client: &Client,
    sources: &[PeerTarget],
    group: GroupId,
    id: BlobId,
) -> Result<BlobContent, FetchError> {
    // The store marks a file that it cannot open as damaged.
    let local = store.open_to_read(group, id, ExpectedBytes::ALL).await.ok().flatten().map(BlobHolder::file);
    let peers = sources.iter().map(|target| BlobHolder::peer(client, target.clone(), group, None));
    whole(local.into_iter().chain(peers).collect(), id).await
}
