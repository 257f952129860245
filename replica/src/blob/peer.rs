//! Node-to-node blob transfers: writing to a follower, reading from a holder, and fetching.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
pub use holdfast_fragments::peer::{FetchError, PROGRESS_TIMEOUT, read};
pub use holdfast_fragments::protocol::{BlobReadResponse, BlobWriteResponse, DropHead, FragmentWriteHead, WriteHead};
use holdfast_fragments::protocol::{READ, ReadHead};
use holdfast_wire::error::CallError;
use holdfast_wire::frame::Unframer;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, decode, encode};
use tokio::time::{sleep, timeout};

use super::delete::DeletionProof;
use super::error::BlobError;
use super::format::BlobTrailer;
use super::read_ahead::ExpectedBytes;
use super::store::BlobStore;
use super::stored::{BlobForm, HeldBlob, StoredBlob};
use super::writer::BlobWriter;

/// A copy whose sender is silent for this long gives way to a repair. The sender may have been cut off by a partition,
/// and finished the upload without this node.
const PREEMPT_AFTER: Duration = Duration::from_secs(1);
const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Handles `WRITE` by storing what the receiver of an upload sends. The blob is on disk before the response. Nothing
/// is stored unless the last frame confirms the bytes, or the checksums that this node has computed of them.
pub async fn serve_write(store: &BlobStore, head: Bytes, payload: Body) -> Result<(Bytes, Body), CallError> {
    let WriteHead { group, id, created_ms } = decode(&head)?;
    write_frames(store, group, id, store.create_copy(group, id, created_ms)?, payload).await
}

/// Handles `WRITE_FRAGMENT`, with the guarantees of [`serve_write`].
pub async fn serve_write_fragment(store: &BlobStore, head: Bytes, payload: Body) -> Result<(Bytes, Body), CallError> {
    let FragmentWriteHead { blob: WriteHead { group, id, created_ms }, len, kind } = decode(&head)?;
    let writer = BlobWriter::create_fragment(&store.0, BlobTrailer { group, id, len, created_ms }, kind)?;
    write_frames(store, group, id, writer, payload).await
}

async fn write_frames(
    store: &BlobStore,
    group: GroupId,
    id: BlobId,
    mut writer: BlobWriter,
    payload: Body,
) -> Result<(Bytes, Body), CallError> {
    let mut chunks = Unframer::comparing_digest(payload.stream);
    let progress = store.track(id);
    let contested = writer.contested();
    loop {
        let superseded = async {
            contested.notified().await;
            sleep(PREEMPT_AFTER).await;
        };
        let next = tokio::select! {
            biased;
            next = timeout(store.0.options.silence, chunks.next()) => next.map_err(|_| CallError::Aborted)?,
            () = superseded => return Err(CallError::Aborted),
        };
        let Some(chunk) = next.transpose()? else { break };
        if !chunk.is_empty() {
            progress.advance();
        }
        writer.write(chunk).await?;
    }
    let blob = writer.complete()?;
    let matches = chunks.digest().is_none_or(|digest| digest == blob.digest());
    if !matches {
        tracing::warn!(%group, blob = %id, "a blob differs from what its sender has; memory or the network may be faulty");
    }
    let len = blob.store_if(matches).await?;
    store.pin(group, id);
    Ok((encode(&BlobWriteResponse { len }), Body::empty()))
}

/// Handles [`READ`] by streaming the verified bytes of a blob or a range of it. The first chunk is verified before the
/// response is sent.
pub async fn serve_read(store: &BlobStore, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let ReadHead { group, id, range } = decode(&head)?;
    let expected = range.map_or(ExpectedBytes::ALL, |(_, count)| ExpectedBytes(count));
    serve_read_from(store.open_to_read(group, id, expected).await?.ok_or(CallError::NotHeld)?, head).await
}

/// As [`serve_read`], from a file that is open.
pub async fn serve_read_from(file: StoredBlob, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let ReadHead { range, .. } = decode(&head)?;
    let reader = file.into_copy().ok_or(CallError::NotHeld)?;
    let len = reader.len();
    let (first, end) = match range {
        Some((first, count)) => (first.min(len), first.saturating_add(count).min(len)),
        None => (0, len),
    };
    let table = if range.is_none() { reader.table().to_vec() } else { Vec::new() };
    let mut chunks = reader.read(first..end).map(|chunk| chunk.map_err(CallError::from));
    let payload = match chunks.next().await.transpose()? {
        Some(chunk) if chunk.len() as u64 == end - first => Body::from(chunk),
        Some(chunk) => Body {
            len: Some(end - first),
            stream: futures::stream::once(async move { Ok(chunk) }).chain(chunks).boxed(),
        },
        None => Body::empty(),
    };
    Ok((encode(&BlobReadResponse { len, created_ms: reader.created_ms(), table }), payload))
}

/// Handles `DROP` by removing a blob whose upload failed.
pub async fn serve_drop(store: &BlobStore, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let DropHead { group, id } = decode(&head)?;
    // A write that has reached the disk still gives the file its name.
    while store.is_claimed(group, id) {
        sleep(CLAIM_POLL_INTERVAL).await;
    }
    store.delete(DeletionProof::never_proposed(group, id)).await?;
    Ok((Bytes::new(), Body::empty()))
}

/// Copies a blob from a holder into this store and returns its length. The copy is kept only if its checksums match the
/// holder's, and replaces a local fragment. No request is sent if a copy is already stored. A holder that has only a
/// fragment responds with [`CallError::NotHeld`].
pub async fn fetch(
    store: &BlobStore,
    client: &Client,
    target: &PeerTarget,
    group: GroupId,
    id: BlobId,
) -> Result<u64, FetchError> {
    let create = match store.durable(group, id).await? {
        Some(HeldBlob { len, form: BlobForm::Copy }) => return Ok(len),
        Some(_) => BlobStore::replace,
        None => BlobStore::create_copy,
    };
    copy(client, target, group, id, |answer| create(store, group, id, answer.created_ms)).await
}

pub(crate) async fn copy(
    client: &Client,
    target: &PeerTarget,
    group: GroupId,
    id: BlobId,
    create: impl FnOnce(&BlobReadResponse) -> Result<BlobWriter, BlobError>,
) -> Result<u64, FetchError> {
    let head = encode(&ReadHead { group, id, range: None });
    let (answer, mut payload) = client.exchange(target, READ.route, head, Body::empty(), PROGRESS_TIMEOUT).await?;
    let answer: BlobReadResponse = decode(&answer)?;
    let mut writer = create(&answer)?;
    let mut len = 0;
    let silent = |_| CallError::Unknown { reason: format!("no data received within {PROGRESS_TIMEOUT:?}") };
    while let Some(chunk) = timeout(PROGRESS_TIMEOUT, payload.stream.next()).await.map_err(silent)? {
        let chunk = chunk?;
        len += chunk.len() as u64;
        if len > answer.len {
            break;
        }
        writer.write(chunk).await?;
    }
    if len != answer.len {
        return Err(CallError::Malformed { reason: format!("received {len} bytes, expected {}", answer.len) }.into());
    }
    Ok(writer.finish_matching(answer.table).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blob::tests::fixtures::{Rig, until};

    #[tokio::test]
    async fn a_copy_from_a_silent_sender_gives_way_to_a_repair() {
        let rig = Rig::new().await;
        let (store, group, id) = (&rig.store, GroupId(1), BlobId(7));
        let silent = Body::streamed(futures::stream::pending());
        let receiving = serve_write(store, encode(&WriteHead { group, id, created_ms: 0 }), silent);
        let repairing = async {
            assert!(store.create_copy(group, id, 0).is_err(), "the stalled copy holds the blob");
            until(|| store.create_copy(group, id, 0).is_ok()).await;
        };
        let both = timeout(Duration::from_secs(10), futures::future::join(receiving, repairing)).await;
        assert!(matches!(both.expect("well before the sender times out").0, Err(CallError::Aborted)));
    }
}
