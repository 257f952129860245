//! The query that comes before coding: a leader asks every voter to read its copies of some blobs to their ends.
//! Once a blob is coded, one bad copy would leave a majority that cannot rebuild it.

use std::time::Duration;

use holdfast_cluster::worker::Throttle;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::blob::StoredBlob;
use crate::custody::Custody;
use crate::custody::share::{self, ShareState};
use crate::erasure::Erasure;
use crate::group::RaftGroup;
use crate::index::IndexError;

/// The RPC path that takes a [`CopyQuery`] and returns a [`CopyConfirmation`].
pub const CONFIRM_COPIES: &str = "/blob/confirm";

/// How long a voter waits for its log and for the previous batch before it responds that it is busy.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout of a query is this, plus the time to read its blobs at [`READ_RATE_MIN`].
const TIMEOUT: Duration = Duration::from_secs(60);
/// In bytes per second.
const READ_RATE_MIN: u64 = 4 << 20;
/// The pause after each blob. It does not apply while the disk is crowded.
const THROTTLE: Throttle = Throttle::Proportional(1);
/// A query that has taken this long pauses no more, so that pauses cannot use up its timeout.
const THROTTLE_TIME: Duration = Duration::from_secs(20);

/// A batch of blobs that a leader wants to code.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyQuery {
    pub group: GroupId,
    /// The leader's applied log index, which covers these blobs and the previous batch.
    pub applied: u64,
    pub blobs: Vec<BlobId>,
}

/// A voter's response to a [`CopyQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyConfirmation {
    /// The voter is still encoding the previous batch.
    Busy,
    /// The blobs of which the voter has an intact, durable copy that nothing is about to replace.
    Intact(Vec<BlobId>),
}

/// Asks one voter, which may be this node. The blobs have `bytes` together.
pub async fn ask(
    erasure: &Erasure,
    voter: NodeId,
    query: &CopyQuery,
    bytes: u64,
) -> Result<CopyConfirmation, CallError> {
    let member = &erasure.custody.member;
    match voter == member.id() {
        true => respond(erasure, query).await,
        false => {
            let timeout = TIMEOUT + Duration::from_secs(bytes / READ_RATE_MIN);
            member.ask_peer(voter, CONFIRM_COPIES, query, timeout).await
        }
    }
}

/// Handles [`CONFIRM_COPIES`].
pub async fn respond(erasure: &Erasure, query: &CopyQuery) -> Result<CopyConfirmation, CallError> {
    let custody = &*erasure.custody;
    let (group, deadline) = (custody.member.group(query.group)?, Instant::now() + BUSY_TIMEOUT);
    if group.applied() < query.applied {
        group.catch_up(query.applied, deadline).await?;
    }
    while custody.unreduced.has_untried(group.id()) || custody.unreduced.is_full(group.id()) {
        if Instant::now() >= deadline {
            return Ok(CopyConfirmation::Busy);
        }
        sleep(POLL_INTERVAL).await;
    }
    custody.blobs.sync_earlier_names().await?;
    let (mut intact, mut began) = (Vec::new(), Instant::now());
    let throttled_until = began + THROTTLE_TIME;
    for (number, &blob) in query.blobs.iter().enumerate() {
        // The pause comes before the next blob, so that the last one does not delay the response.
        if number > 0 && Instant::now() < throttled_until && !erasure.is_crowded(custody.member.id()) {
            THROTTLE.pause_after(began, 0).await;
        }
        began = Instant::now();
        if has_intact_copy(custody, &group, blob).await.map_err(CallError::unavailable)? {
            intact.push(blob);
        }
    }
    Ok(CopyConfirmation::Intact(intact))
}

async fn has_intact_copy(custody: &Custody, group: &RaftGroup, blob: BlobId) -> Result<bool, IndexError> {
    // For a blob that is not coded, only a copy is held.
    match share::look_up(custody, group, blob).await? {
        Some((row, ShareState::Held)) if !row.k.is_coded() => {}
        Some((_, ShareState::Absent)) => {
            custody.repair.want(group.id(), blob);
            return Ok(false);
        }
        Some(_) | None => return Ok(false),
    }
    // The blob store reports a bad copy to repair.
    let intact = match custody.blobs.open_stored(group.id(), blob).await {
        Ok(Some(StoredBlob::Copy(copy))) => copy.verify_for_coding().await.is_ok(),
        Ok(Some(StoredBlob::Fragment(fragment))) => fragment.verify().await.is_ok(),
        Ok(None) | Err(_) => false,
    };
    Ok(intact && !custody.blobs.is_damaged(group.id(), blob))
}
