//! Repairs a corrupt blob. If no copy is intact, the blob is [assembled](assemble) from the intact blocks of all.

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::transport::{Client, PeerTarget};

use crate::blob::peer::{self, BlobReadResponse, FetchError};
use crate::blob::{BlobError, BlobForm, BlobStore, Damage, StoredBlob};
use crate::erasure::assemble;

/// Reads this node's copy again and, if it is bad or missing, replaces it by a holder's: the first in `targets` that
/// has a good one. If none has, it is rebuilt from the good blocks of all copies. `true` if it was replaced.
///
/// The result is always a copy. A local fragment, even an intact one, is replaced by the [assembled](assemble) blob.
///
/// # Errors
/// [`FetchError::NoGoodBlock`] or [`CallError::NotHeld`] if a block is corrupt in every copy. If no copy can be opened,
/// the last holder's error, or [`CallError::NotHeld`] if there are no holders.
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
            return write_assembled(store, client, targets, group, id).await.map(|()| true);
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

    // The assembler trusts the first footer that it reads, so it would refuse a good copy whose footer differs.
    let mut last = FetchError::Holder(CallError::NotHeld);
    let mut has_remote_copy = false;
    for target in targets {
        let replace = |answer: &BlobReadResponse| {
            has_remote_copy = true;
            store.replace(group, id, answer.created_ms)
        };
        match peer::copy(client, target, group, id, replace).await {
            Ok(_) => return Ok(true),
            Err(error @ FetchError::Store(BlobError::Corrupt { damage: Damage::Differs, .. })) => last = error,
            Err(error @ FetchError::Holder(_)) => last = error,
            Err(error) => return Err(error),
        }
    }

    // If only fragments are left, the caller finds out which share this node needs.
    if !has_remote_copy && !matches!(store.open_blob(group, id).await, Ok(Some(_))) {
        return Err(last);
    }
    write_assembled(store, client, targets, group, id).await.map(|()| true)
}

/// Writes a copy from the intact blocks of the local file and of those of `targets`.
async fn write_assembled(
    store: &BlobStore,
    client: &Client,
    targets: &[PeerTarget],
    group: GroupId,
    id: BlobId,
) -> Result<(), FetchError> {
    let claim = store.claim(group, id)?;
    let content = assemble::content(store, client, targets, group, id).await?;
    claim.write(BlobForm::Copy, content).await.map_err(FetchError::of_write)
}
