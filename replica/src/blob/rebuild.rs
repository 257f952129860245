//! Repairs a blob of which no copy is intact, block by block: from this node's copy where its checksum is right, and
//! from any holder otherwise.

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::{Client, PeerTarget};
use tokio::time::timeout;

use super::format::{BLOCK, block_sum};
use super::peer::{self, FetchError, PROGRESS_TIMEOUT};
use super::reader::BlobReader;
use super::store::BlobStore;

/// The footer values that all copies share.
pub(super) struct Expected {
    pub created_ms: u64,
    /// The checksums of all blocks.
    pub table: Vec<u8>,
}

/// Writes a good copy in place of the one that `own` reads, if there is one.
pub(super) async fn rebuild(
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
