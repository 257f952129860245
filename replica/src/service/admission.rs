//! Lets an entry reference a new blob once a majority of the voters has copies, or every voter has its fragment.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use holdfast_fragments::direct::CopyReason;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Handler;
use crate::blob::BlobForm;
use crate::custody::holders::{HolderCount, count, is_alive, is_healthy, next_voters, pull};
use crate::erasure::direct::{self, DirectPlan};
use crate::erasure::restore;
use crate::group::quorum::is_quorum;
use crate::group::{Holders, ProposalPermit, RaftGroup};
use crate::protocol::BlobQuery;

/// How often holders are counted for one write while the membership keeps changing.
const ATTEMPTS: usize = 4;
/// A write that comes this long after its upload has the holders counted again.
const UPLOAD_RETENTION: Duration = Duration::from_secs(4);
/// For how long a write is retried, instead of falling back to copies, after a healthy voter has not responded to its
/// count. Busy disks add to it.
const RECOUNT_PERIOD: Duration = Duration::from_secs(2);

/// Uploads that this node has received as the leader, with their holders and length. They save the first count.
#[derive(Default)]
pub struct Uploads(Mutex<HashMap<BlobQuery, CountedUpload>>);

struct CountedUpload {
    holders: Holders,
    len: u64,
    /// The fragments that the holders have; `None` for copies.
    code: Option<DirectPlan>,
    expires: Instant,
}

impl Uploads {
    fn insert(&self, blob: BlobQuery, holders: Holders, len: u64, code: Option<DirectPlan>) {
        let now = Instant::now();
        let mut uploads = self.0.lock();
        uploads.retain(|_, upload| now < upload.expires);
        uploads.insert(blob, CountedUpload { holders, len, code, expires: now + UPLOAD_RETENTION });
    }
}

/// The blobs whose count has not sufficed for a write. This outlasts the write's attempts.
#[derive(Default)]
pub struct Recounts(Mutex<HashMap<BlobQuery, Recount>>);

struct Recount {
    first: Instant,
    last: Instant,
    has_fallen_back: bool,
}

impl Recounts {
    fn update<T>(&self, blob: BlobQuery, change: impl FnOnce(&mut Recount) -> T) -> T {
        let now = Instant::now();
        let mut recounts = self.0.lock();
        recounts.retain(|_, recount| recount.last.elapsed() < PROGRESS_TIMEOUT);

        let recount = recounts.entry(blob).or_insert(Recount { first: now, last: now, has_fallen_back: false });
        recount.last = now;
        change(recount)
    }

    fn may_wait(&self, blob: BlobQuery, period: Duration) -> bool {
        self.update(blob, |recount| !recount.has_fallen_back && recount.first.elapsed() < period)
    }

    /// Returns `false` if the blob has fallen back before.
    fn fall_back(&self, blob: BlobQuery) -> bool {
        self.update(blob, |recount| !std::mem::replace(&mut recount.has_fallen_back, true))
    }
}

/// Records which nodes have confirmed their copies of an upload, or their fragments according to `code`.
pub fn uploaded(handler: &Handler, blob: BlobQuery, holders: Holders, len: u64, code: Option<DirectPlan>) {
    handler.uploads.insert(blob, holders, len, code);
}

/// The permit for an entry that references a new blob.
pub struct Admission<'a> {
    pub permit: ProposalPermit<'a>,
    /// The nodes that are known to hold the blob.
    pub holders: Vec<NodeId>,
    /// Set if they were counted for a coded write. Otherwise they have copies.
    pub code: Option<DirectPlan>,
}

/// Obtains the permit for an entry that references a blob of `len` bytes. This node may lack the blob, like any
/// follower: each node fetches the blobs that its index references.
///
/// A blob that was uploaded as fragments is admitted as coded if every voter has its share and the caller `may_code`.
/// Otherwise a majority restores copies first.
///
/// # Errors
/// Fails if no majority of the voters has the blob or can get it in time.
pub async fn admit<'a>(
    handler: &Handler,
    group: &'a RaftGroup,
    (blob, len): (BlobId, u64),
    ack: AckMode,
    may_code: bool,
    deadline: Instant,
) -> Result<Admission<'a>, CallError> {
    let Handler { custody, erasure, .. } = handler;
    let blob = BlobQuery { group: group.id(), blob };
    let other_length = || CallError::Malformed { reason: "the blob has an unexpected length".to_owned() };
    let admissible = || direct::admissible(erasure, group).filter(|_| may_code);
    let upload = handler.uploads.0.lock().remove(&blob);
    if let Some(CountedUpload { holders, len: held, code, expires }) = upload {
        if held != len {
            return Err(other_length());
        }
        if Instant::now() < expires
            && (code.is_none() || code == admissible() || may_code && PlantedBug::SeatsUnchecked.is_planted())
            && let Some(admission) = permit(group, holders, code).await?
        {
            return Ok(admission);
        }
    }
    for _ in 0..ATTEMPTS {
        let start = group.begin_count();
        let sets = group.voter_sets();
        let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
        // A copy that is not counted resets the barrier, or makes `ack=all` ask again.
        let mut wanted = next_voters(custody, group.id(), &sets).unwrap_or_default();
        wanted.extend(voters.iter().filter(|_| ack == AckMode::All));
        wanted.retain(|node| is_alive(custody, *node));
        let seated = !group.index().coding().seats.is_empty();
        let HolderCount { found, responded } = count(custody, blob, &sets, &wanted, seated, deadline).await;
        if found.iter().any(|(_, held)| held.len != len) {
            return Err(other_length());
        }
        let mut nodes: Vec<NodeId> =
            found.iter().filter(|(_, held)| held.form == BlobForm::Copy).map(|(node, _)| *node).collect();
        if !is_quorum(&sets, &nodes) {
            let mut reason = CopyReason::ShardChanged;
            if let Some(plan) = admissible() {
                let served = direct::served_by(&plan, &found);
                let mut unserved = plan.voters();
                unserved.retain(|voter| !served.contains(voter));
                let holders = Holders { nodes: served, start };
                if let Some(admission) = permit(group, holders, Some(plan)).await? {
                    return Ok(admission);
                }

                if !unserved.is_empty() && unserved.iter().all(|voter| !responded.contains(voter)) {
                    reason = CopyReason::Unconfirmed;
                    let period =
                        custody.member.view().with_queue_time(group.id(), RECOUNT_PERIOD).min(PROGRESS_TIMEOUT);
                    if unserved.iter().all(|voter| is_healthy(custody, *voter))
                        && handler.recounts.may_wait(blob, period)
                    {
                        return Err(CallError::unavailable("a busy voter has not confirmed its fragment yet"));
                    }
                }
            }
            if nodes.len() < found.len() && handler.recounts.fall_back(blob) {
                erasure.outcomes.fell_back(group.id(), reason, Instant::now());
            }
            if PlantedBug::FallbackSkipped.is_planted() {
                nodes = found.iter().map(|(node, _)| *node).collect();
            }
        }
        if !is_quorum(&sets, &nodes) {
            // The voters may have changed during the upload. The former ones still have the blob.
            let lacking: Vec<NodeId> = voters.iter().copied().filter(|voter| !nodes.contains(voter)).collect();
            if !seated && pull(custody, blob, &lacking, deadline).await {
                continue;
            }
            // Even a shard without seats may have had them when the upload began.
            let living: Vec<NodeId> = voters.iter().copied().filter(|voter| is_alive(custody, *voter)).collect();
            if is_quorum(&sets, &Box::pin(restore::copies(erasure, blob, len, &living, deadline)).await?) {
                continue;
            }
            let reason = format!("{} of {} voters hold the uploaded blob", voters.len() - lacking.len(), voters.len());
            return Err(CallError::Unavailable { reason });
        }
        let holders = Holders { nodes, start };
        if let Some(admission) = permit(group, holders, None).await? {
            return Ok(admission);
        }
    }
    Err(CallError::Unavailable { reason: "the voters kept changing while the blob's copies were counted".to_owned() })
}

/// Returns `None` if `holders` do not suffice, or have to be counted again.
async fn permit(
    group: &RaftGroup,
    holders: Holders,
    code: Option<DirectPlan>,
) -> Result<Option<Admission<'_>>, CallError> {
    let permit = match &code {
        Some(plan) => group.admit_coded(&holders, &plan.voters()).await?,
        None => group.admit(&holders).await?,
    };
    Ok(permit.map(|permit| Admission { permit, holders: holders.nodes, code }))
}
