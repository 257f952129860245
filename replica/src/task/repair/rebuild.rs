//! Repairs a corrupt blob. If no copy is intact, the blob is rebuilt block by block: from this node's copy where its
//! checksum is right, and from any holder otherwise.

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::{Client, PeerTarget};
use tokio::time::timeout;

use crate::blob::format::{BLOCK, block_sum};
use crate::blob::peer::{self, BlobReadResponse, FetchError, PROGRESS_TIMEOUT};
use crate::blob::{BlobError, BlobForm, BlobReader, BlobStore, Damage, StoredBlob};
use crate::erasure::assemble;

/// The footer values that all copies share.
struct Expected {
    created_ms: u64,
    /// The checksums of all blocks.
    table: Vec<u8>,
}

/// Reads this node's copy again and, if it is bad or missing, replaces it by a holder's: the first in `targets` that
/// has a good one. If none has, it is rebuilt from the good blocks of all copies. `true` if it was replaced.
///
/// The result is always a copy. A local fragment, even an intact one, is replaced by the [assembled](assemble) blob.
/// Other nodes' fragments are used only in that case, so that a shard without fragments never requests any.
///
/// # Errors
/// [`FetchError::NoGoodBlock`] if a block is corrupt in every copy. If no footer can be read, the last holder's error,
/// or [`CallError::NotHeld`] if there are no holders.
pub async fn repair(
    store: &BlobStore,
    client: &Client,
    targets: &[PeerTarget],
    group: GroupId,
    id: BlobId,
) -> Result<bool, FetchError> {
    let intact = match store.open_stored(group, id).await {
        Ok(Some(StoredBlob::Copy(copy))) => copy.verify().await.map(|()| true),
        Ok(Some(StoredBlob::Fragment(_))) => {
            let claim = store.claim(group, id)?;
            let content = assemble::content(store, client, targets, group, id).await?;
            return claim.write(BlobForm::Copy, content).await.map(|()| true).map_err(FetchError::of_write);
        }
        opened => opened.map(|_| false),
    };
    match intact {
        Ok(true) => {
            store.clear_damage_mark(group, id);
            return Ok(false);
        }
        Ok(false) => {}
        Err(error) if error.is_bad_copy() => {}
        Err(error) => return Err(error.into()),
    }
    let mut last = FetchError::Holder(CallError::NotHeld);
    let mut reported = None;
    for target in targets {
        let replace = |answer: &BlobReadResponse| {
            reported = Some(Expected { created_ms: answer.created_ms, table: answer.table.clone() });
            store.replace(group, id, answer.created_ms)
        };
        match peer::copy(client, target, group, id, replace).await {
            Ok(_) => return Ok(true),
            Err(error @ FetchError::Store(BlobError::Corrupt { damage: Damage::Differs, .. })) => last = error,
            Err(error @ FetchError::Holder(_)) => last = error,
            Err(error) => return Err(error),
        }
    }
    let own = store.open_blob(group, id).await.ok().flatten();
    let stored = own.as_ref().map(|own| Expected { created_ms: own.created_ms(), table: own.table().to_vec() });
    let Some(expected) = stored.or(reported) else { return Err(last) };
    rebuild(store, client, targets, (group, id), expected, own).await.map(|()| true)
}

/// Writes a good copy in place of the one that `own` reads, if there is one.
async fn rebuild(
    store: &BlobStore,
    client: &Client,
    targets: &[PeerTarget],
    (group, id): (GroupId, BlobId),
    expected: Expected,
    own: Option<BlobReader>,
) -> Result<(), FetchError> {
    let mut targets: Vec<&PeerTarget> = targets.iter().collect();
    let mut writer = store.replace(group, id, expected.created_ms)?;
    for (number, sum) in (0u64..).zip(expected.table.chunks(size_of::<u32>())) {
        let first = number * BLOCK as u64;
        let mut block = match &own {
            Some(own) => own.read(first..first + BLOCK as u64).try_next().await.ok().flatten(),
            None => None,
        };
        for _ in 0..targets.len() {
            if block.is_some() {
                break;
            }
            let fetched = fetch_block(client, targets[0], group, id, first).await;
            block = fetched.ok().filter(|bytes| block_sum(id, number, bytes).to_le_bytes() == sum);
            if block.is_none() {
                // Try this holder last from now on, so that an unresponsive one does not cost a timeout per block.
                targets.rotate_left(1);
            }
        }
        writer.write(block.ok_or(FetchError::NoGoodBlock(number))?).await?;
    }
    writer.finish_matching(expected.table).await?;
    Ok(())
}

async fn fetch_block(
    client: &Client,
    target: &PeerTarget,
    group: GroupId,
    id: BlobId,
    first: u64,
) -> Result<Bytes, CallError> {
    let (_, chunks) = peer::read(client, target, group, id, (first, BLOCK as u64)).await?;
    let chunks: Vec<Bytes> =
        timeout(PROGRESS_TIMEOUT, chunks.try_collect()).await.map_err(|_| CallError::Aborted)??;
    Ok(chunks.concat().into())
}
