//! Repairs a blob of which no copy is intact, block by block: from this node's copy where its checksum is right, and from any
//! holder otherwise.

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::{Client, Target};
use tokio::time::timeout;

use super::format::{BLOCK, block_sum};
use super::peer::{self, FetchError, PROGRESS_WITHIN};
use super::reader::BlobReader;
use super::store::BlobStore;

/// What the footer of any copy says.
pub(super) struct Expected {
    pub created_ms: u64,
    /// The checksums of all blocks.
    pub table: Vec<u8>,
}

/// Writes a good copy in place of the one that `own` reads, if there is one.
pub(super) async fn rebuild(
    store: &BlobStore,
    client: &Client,
    targets: &[Target],
    (group, id): (GroupId, BlobId),
    expected: Expected,
    own: Option<BlobReader>,
) -> Result<(), FetchError> {
    let mut targets: Vec<&Target> = targets.iter().collect();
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
                // It is asked last from now on: a silent holder must not cost a timeout for every block.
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
    target: &Target,
    group: GroupId,
    id: BlobId,
    first: u64,
) -> Result<Bytes, CallError> {
    let (_, chunks) = peer::read(client, target, group, id, (first, BLOCK as u64)).await?;
    let chunks: Vec<Bytes> = timeout(PROGRESS_WITHIN, chunks.try_collect()).await.map_err(|_| CallError::Aborted)??;
    Ok(chunks.concat().into())
}
