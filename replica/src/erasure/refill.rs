//! Repairs a blob whose share is a fragment, or whose copy has to be assembled from fragments.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use holdfast_wire::erasure::Seat;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::transport::PeerTarget;

use super::assemble;
use super::replace::{self, ClaimedShare};
use crate::blob::peer::FetchError;
use crate::blob::{BlobClaim, BlobError, BlobForm};
use crate::custody::{Custody, ProofError, share};
use crate::group::RaftGroup;

/// Why a share was not made.
#[derive(Debug, thiserror::Error)]
pub enum RefillError {
    #[error("the blob's file is being written")]
    Claimed,
    #[error("this node has no seat yet")]
    NoSeat,
    #[error("the replica cannot confirm that it is up to date: {0}")]
    Unconfirmed(CallError),
    #[error("the file may still be needed: {0}")]
    Descendants(#[from] ProofError),
    /// This node cannot read or store the file.
    #[error(transparent)]
    Store(BlobError),
    /// The other nodes did not supply the blob.
    #[error(transparent)]
    Unavailable(FetchError),
}

impl From<FetchError> for RefillError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Store(error @ (BlobError::NoSpace | BlobError::SyncFailed | BlobError::Io { .. })) => {
                Self::Store(error)
            }
            error => Self::Unavailable(error),
        }
    }
}

/// Makes the file that the committed state calls for, unless an intact one that serves is there already.
pub async fn refill(
    custody: &Custody,
    group: &RaftGroup,
    blob: BlobId,
    sources: &[PeerTarget],
) -> Result<(), RefillError> {
    let (store, id) = (&custody.blobs, group.id());
    let claim = store.claim(id, blob).map_err(|_| RefillError::Claimed)?;
    let (shares, seats) = replace::look_up(custody, group, vec![claim]).await.map_err(RefillError::Unconfirmed)?;
    let [ClaimedShare { claim, row, form }] = &shares[..] else { return Ok(()) };
    let stored = match store.open_stored(id, blob).await {
        Err(error) if !error.is_bad_copy() => return Err(RefillError::Store(error)),
        opened => opened.ok().flatten(),
    };
    if let Some(stored) = &stored
        && stored.held().len == row.len
        && share::serves(stored.held().form, *form)
        && stored.verify().await.is_ok()
    {
        store.clear_damage_mark(id, blob);
        return Ok(());
    }
    let mut form = form.ok_or(RefillError::NoSeat)?;
    // Neither a new name nor a file of the same form takes anything away, so they need not wait for descendants.
    let keeps_form = stored.as_ref().is_some_and(|stored| stored.held().form == form);
    if !keeps_form && store.holds(id, blob).await.map_err(RefillError::Store)? {
        replace::keep_for_descendants(custody, group, &shares).await?;
    }
    // A damaged copy or another fragment may have blocks that the new fragment lacks. A copy has them all, and is
    // reduced only when the other voters have verified their files.
    if stored.is_some() && !keeps_form {
        form = BlobForm::Copy;
    }
    let was_damaged = store.is_damaged(id, blob);
    write(custody, claim, form, &seats, sources).await?;
    tracing::debug!(group = %id, %blob, %form, "rebuilt this node's share of a blob");
    // The blob store counts the replacement of a damaged file as a repair.
    if !was_damaged {
        custody.repair.fetched.fetch_add(1, Ordering::Relaxed);
    }
    group.count_fetched(row.len / u64::from(row.k.0));
    Ok(())
}

/// Copies the fragment from a member with the same seat, so that a move costs one fragment, or else assembles the blob.
async fn write(
    custody: &Custody,
    claim: &BlobClaim,
    form: BlobForm,
    seats: &BTreeMap<NodeId, Seat>,
    sources: &[PeerTarget],
) -> Result<(), RefillError> {
    let (member, group, blob) = (&custody.member, claim.group(), claim.id());
    if let BlobForm::Fragment(kind) = form {
        for (node, seat) in seats {
            if *seat == kind.seat
                && member.peer(*node).is_some()
                && let Some(source) = member.peers().target(*node)
            {
                match assemble::copy_fragment(claim, member.client(), &source, group, blob, kind).await {
                    Ok(()) => return Ok(()),
                    Err(error) => tracing::debug!(%group, %blob, %node, %error, "failed to copy a fragment"),
                }
            }
        }
    }
    // A read asks further nodes whenever one is slow, and every disk is slow during a rebuild. The nodes without a seat
    // would get a useless request for each stripe, so they are asked only if the others fail.
    let has_seat = |source: &&PeerTarget| source.node.is_some_and(|node| seats.contains_key(&node));
    let seated: Vec<PeerTarget> = sources.iter().filter(has_seat).cloned().collect();
    if (1..sources.len()).contains(&seated.len()) {
        match write_assembled(custody, claim, form, &seated).await.map_err(RefillError::from) {
            Err(RefillError::Unavailable(error)) => {
                tracing::debug!(%group, %blob, %error, "the members cannot rebuild a blob; asking all nodes");
            }
            written => return written,
        }
    }
    Ok(write_assembled(custody, claim, form, sources).await?)
}

async fn write_assembled(
    custody: &Custody,
    claim: &BlobClaim,
    form: BlobForm,
    sources: &[PeerTarget],
) -> Result<(), FetchError> {
    let content =
        assemble::content(&custody.blobs, custody.member.client(), sources, claim.group(), claim.id()).await?;
    Ok(claim.write(form, content).await?)
}
