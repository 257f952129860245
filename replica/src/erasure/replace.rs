//! The only way to a fragment, and to a file that replaces one.
//!
//! ```text
//! claim ──▶ read index, applied here ──▶ look up code and seat ──▶ link for descendants ──▶ write
//! ```
//!
//! The read index is needed because a replica may lag, and after a power cut its index may be older than its files. The
//! claim comes first because a claimed file counts in no report, so no leader relies on a file that a write from before
//! its last entry is about to replace.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::erasure::Seat;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::planted::PlantedBug;
use tokio::time::{Instant, timeout};

use crate::blob::{BlobClaim, BlobForm};
use crate::custody::descendants::Descendants;
use crate::custody::{Custody, ProofError, share};
use crate::group::RaftGroup;
use crate::index::BlobRow;

const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// A claimed blob that the committed state references.
pub struct ClaimedShare {
    pub claim: BlobClaim,
    pub row: BlobRow,
    /// The file that is called for; `None` while this node has no seat.
    pub form: Option<BlobForm>,
}

/// Looks up what the committed state calls for, with one read index for all `claims`. Blobs that nothing references are
/// left out. Returns the seats of the same state too.
///
/// # Errors
/// Fails if this replica cannot confirm that it is up to date.
pub async fn look_up(
    custody: &Custody,
    group: &RaftGroup,
    claims: Vec<BlobClaim>,
) -> Result<(Vec<ClaimedShare>, BTreeMap<NodeId, Seat>), CallError> {
    if !PlantedBug::EncodedStale.is_planted() {
        group.confirm(Instant::now() + READ_INDEX_TIMEOUT).await?;
    }
    let reader = group.index().reader();
    let seats = reader.coding().map_err(CallError::unavailable)?.seats;
    let (seat, mut shares) = (seats.get(&custody.member.id()).copied(), Vec::new());
    for claim in claims {
        let row = reader.blob_row(claim.id()).map_err(CallError::unavailable)?.filter(|row| row.references > 0);
        shares.extend(row.map(|row| ClaimedShare { claim, row, form: share::called_for(row.k, seat) }));
    }
    drop(reader);
    // An entry may be applied before it is in the local log, where a restart must find the reason for every new file.
    let flushed = timeout(READ_INDEX_TIMEOUT, group.log().flushed()).await;
    flushed.map_err(CallError::unavailable)?.map_err(CallError::unavailable)?;
    Ok((shares, seats))
}

/// Gives the shards that were split off `group` their own links to the files that `shares` are about to replace. They
/// may have another code or seat by now, and their share may lie only in this shard's directory.
///
/// A split after this call is harmless: its child starts with the state that `shares` were looked up in.
///
/// # Errors
/// Fails while a descendant neither runs on this node nor can do without it.
pub async fn keep_for_descendants(
    custody: &Custody,
    group: &RaftGroup,
    shares: &[ClaimedShare],
) -> Result<(), ProofError> {
    let Some(split) = group.index().last_split().filter(|_| !PlantedBug::OrphanEarly.is_planted()) else {
        return Ok(());
    };
    let blobs: Vec<BlobId> = shares.iter().map(|share| share.claim.id()).collect();
    Descendants::after(custody, split).await?.link(custody, &blobs).await
}
