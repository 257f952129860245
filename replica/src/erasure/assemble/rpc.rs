//! Serves a local fragment to other nodes and gateways, and copies one from another node.

use bytes::Bytes;
use futures::future::ready;
use futures::{StreamExt, TryStreamExt, stream};
use holdfast_fragments::assemble::rpc::request;
use holdfast_fragments::assemble::{LocalFile, started, table_sum};
use holdfast_fragments::protocol::{FragmentRequest, FragmentResponse, FragmentSelection};
use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica, decode, encode};
use tokio::time::timeout;

use crate::blob::format::BLOCK;
use crate::blob::peer::{FetchError, PROGRESS_TIMEOUT};
use crate::blob::{BlobClaim, BlobForm, BlobStore, ExpectedBytes, StoredBlob, fragment};

/// Handles `FRAGMENT` by describing the local file and streaming the selected blocks, verified.
/// The first block is verified before the response is sent.
pub async fn serve_fragment(store: &BlobStore, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let request: FragmentRequest = decode(&head)?;
    let stripes = request.blocks.map_or(0, |blocks| blocks.stripes.end.saturating_sub(blocks.stripes.start));
    let expected = ExpectedBytes(stripes.saturating_mul(BLOCK as u64));

    let stored = store.open_to_read(request.group, request.id, expected).await?;
    serve_fragment_from(stored.ok_or(CallError::NotHeld)?, head).await
}

/// As [`serve_fragment`], from a file that is open.
pub async fn serve_fragment_from(stored: StoredBlob, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let request: FragmentRequest = decode(&head)?;
    let (created_ms, footer) = match &stored {
        StoredBlob::Copy(copy) => (copy.created_ms(), copy.table()),
        StoredBlob::Fragment(file) => (file.created_ms(), file.footer().bytes()),
    };
    let footer = if request.footer { footer.to_vec() } else { Vec::new() };
    let response =
        FragmentResponse { held: stored.held(), created_ms, table_sum: table_sum(stored.original()), footer };
    let payload = match (stored, request.blocks) {
        (StoredBlob::Fragment(file), Some(FragmentSelection { k, seat, stripes }))
            if file.kind().k == k && seat.is_none_or(|seat| seat == file.kind().seat) =>
        {
            let all = fragment::blocks_len(file.len(), file.kind());
            let offset = |stripe: u64| stripe.saturating_mul(BLOCK as u64).min(all);
            let len = offset(stripes.end).saturating_sub(offset(stripes.start));
            let blocks =
                file.read(stripes).try_filter(|block| ready(!block.is_empty())).map_err(CallError::from).boxed();
            Body { len: Some(len), stream: started(blocks).await? }
        }
        _ => Body::empty(),
    };
    Ok((encode(&response), payload))
}

/// What `source` has of a blob; `None` if it has no file with a valid footer. No block is read, and the file may not be
/// durable yet.
#[cfg(test)]
pub async fn probe(
    client: &Client,
    source: &PeerTarget,
    group: GroupId,
    id: BlobId,
) -> Result<Option<crate::blob::HeldBlob>, CallError> {
    match request(&remote(client, source), FragmentRequest { group, id, footer: false, blocks: None }, PROGRESS_TIMEOUT)
        .await
    {
        Ok((response, _)) => Ok(Some(response.held)),
        Err(CallError::NotHeld) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes the claimed blob's file as a copy of the fragment that `source` has.
///
/// # Errors
/// [`FetchError::Holder`] if the transfer fails, with [`CallError::NotHeld`] unless `source` has exactly this fragment.
pub async fn copy_fragment(
    claim: &BlobClaim,
    client: &Client,
    source: &PeerTarget,
    group: GroupId,
    id: BlobId,
    kind: FragmentKind,
) -> Result<(), FetchError> {
    let blocks = Some(FragmentSelection { k: kind.k, seat: Some(kind.seat), stripes: 0..u64::MAX });
    let (response, chunks) =
        request(&remote(client, source), FragmentRequest { group, id, footer: true, blocks }, PROGRESS_TIMEOUT).await?;
    if response.held.form != BlobForm::Fragment(kind) {
        return Err(CallError::NotHeld.into());
    }
    let footer = response.fragment_footer()?;
    let chunks = stream::try_unfold(chunks, |mut chunks| async move {
        let silent = |_| CallError::Unknown { reason: format!("no data received within {PROGRESS_TIMEOUT:?}") };
        let chunk = timeout(PROGRESS_TIMEOUT, chunks.try_next()).await.map_err(silent)??;
        Ok::<_, CallError>(chunk.map(|chunk| (chunk, chunks)))
    });
    claim.write_fragment_file(footer, chunks.boxed()).await.map_err(FetchError::of_write)
}

fn remote(client: &Client, target: &PeerTarget) -> RemoteReplica {
    RemoteReplica::new(client.clone(), target.clone())
}
