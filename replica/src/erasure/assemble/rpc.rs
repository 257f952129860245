//! The request with which a node learns what another has of a blob, and reads its fragment.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, decode, encode};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::started;
use super::stripe::{BlobOutline, table_of, table_sum};
use crate::blob::format::{self, BLOCK, SUM};
use crate::blob::peer::{FetchError, PROGRESS_TIMEOUT};
use crate::blob::{BlobClaim, BlobForm, BlobStore, FragmentFooter, HeldBlob, StoredBlob, fragment};

/// The RPC path for reading a fragment from a holder.
pub const FRAGMENT: &str = "/blob/fragment";

#[derive(Serialize, Deserialize)]
pub(super) struct FragmentRequest {
    pub group: GroupId,
    pub id: BlobId,
    /// Whether to send the footer, which for a large blob is longer than a block.
    pub footer: bool,
    pub blocks: Option<FragmentSelection>,
}

/// The blocks to send. A holder of anything else sends none.
#[derive(Serialize, Deserialize)]
pub(super) struct FragmentSelection {
    pub k: CodeWidth,
    /// `None` for any seat.
    pub seat: Option<Seat>,
    pub stripes: Range<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct FragmentResponse {
    pub held: HeldBlob,
    created_ms: u64,
    /// Lets the caller compare footers without receiving one.
    pub table_sum: u32,
    /// If requested: the footer of a fragment, or the table of a copy.
    #[serde(with = "serde_bytes")]
    footer: Vec<u8>,
}

impl FragmentResponse {
    /// Takes the outline from a response that includes the footer.
    pub fn into_outline(self, id: BlobId) -> Result<BlobOutline, CallError> {
        let table = match self.held.form {
            BlobForm::Copy => self.footer,
            BlobForm::Fragment(_) => self.fragment_footer()?.original().to_vec(),
        };
        if table.len() as u64 != format::blocks(self.held.len) * SUM as u64 || table_sum(&table) != self.table_sum {
            return Err(invalid_footer());
        }
        Ok(BlobOutline { id, len: self.held.len, created_ms: self.created_ms, table })
    }

    fn fragment_footer(&self) -> Result<FragmentFooter, CallError> {
        let footer = FragmentFooter::parse(&self.footer).map_err(|_| invalid_footer())?;
        let held = HeldBlob { len: footer.trailer().len, form: BlobForm::Fragment(footer.kind()) };
        if held == self.held { Ok(footer) } else { Err(invalid_footer()) }
    }
}

fn invalid_footer() -> CallError {
    CallError::Malformed { reason: "the holder sent an invalid footer".to_owned() }
}

/// Handles [`FRAGMENT`] by describing the local file and streaming the selected blocks, verified. The first block is
/// verified before the response is sent.
pub async fn serve_fragment(store: &BlobStore, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let request: FragmentRequest = decode(&head)?;
    serve_fragment_from(store.open_stored(request.group, request.id).await?.ok_or(CallError::NotHeld)?, head).await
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
        FragmentResponse { held: stored.held(), created_ms, table_sum: table_sum(table_of(&stored)), footer };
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

/// Sends a request. `within` is the timeout for the response, not for the blocks that follow it.
pub(super) async fn request(
    client: &Client,
    target: &PeerTarget,
    request: FragmentRequest,
    within: Duration,
) -> Result<(FragmentResponse, BoxStream<'static, Result<Bytes, CallError>>), CallError> {
    let (response, payload) = client.exchange(target, FRAGMENT, encode(&request), Body::empty(), within).await?;
    Ok((decode(&response)?, payload.stream))
}

/// What `source` has of a blob; `None` if it has no file with a valid footer. No block is read, and the file may not be
/// durable yet.
#[cfg(test)]
pub async fn probe(
    client: &Client,
    source: &PeerTarget,
    group: GroupId,
    id: BlobId,
) -> Result<Option<HeldBlob>, CallError> {
    match request(client, source, FragmentRequest { group, id, footer: false, blocks: None }, PROGRESS_TIMEOUT).await {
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
        request(client, source, FragmentRequest { group, id, footer: true, blocks }, PROGRESS_TIMEOUT).await?;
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
