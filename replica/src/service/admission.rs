//! Lets an entry reference a new blob once a majority of the voters has copies, or every voter has its fragment.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use holdfast_wire::bucket::AckMode;
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Handler;
use crate::blob::BlobForm;
use crate::custody::fetch::BlobQuery;
use crate::custody::holders::{count, is_alive, next_voters, pull};
use crate::erasure::direct::{self, DirectPlan};
use crate::erasure::restore;
use crate::group::quorum::is_quorum;
use crate::group::{Holders, ProposalPermit, RaftGroup};

/// How often holders are counted for one write while the membership keeps changing.
const ATTEMPTS: usize = 4;
/// An upload that no write has referenced after this long is forgotten.
const UPLOAD_RETENTION: Duration = Duration::from_secs(10);

/// Uploads that this node has received as the leader, with their holders and length. They save the first count.
#[derive(Default)]
pub struct Uploads(Mutex<HashMap<BlobQuery, CountedUpload>>);

struct CountedUpload {
    holders: Holders,
    len: u64,
    /// The fragments that the holders have; `None` for copies.
    code: Option<DirectPlan>,
}

impl Uploads {
    fn insert(&self, blob: BlobQuery, upload: CountedUpload) {
        let mut uploads = self.0.lock();
        uploads.retain(|_, upload| upload.holders.counted.elapsed() < UPLOAD_RETENTION);
        uploads.insert(blob, upload);
    }
}

/// Records which nodes have confirmed their copies of an upload.
pub fn uploaded(handler: &Handler, blob: BlobQuery, holders: Holders, len: u64) {
    handler.uploads.insert(blob, CountedUpload { holders, len, code: None });
}

/// Records which nodes have confirmed their fragments of an upload.
pub fn uploaded_fragments(
    handler: &Handler,
    blob: BlobQuery,
    holders: Holders,
    len: u64,
    k: CodeWidth,
    seats: BTreeMap<NodeId, Seat>,
) {
    handler.uploads.insert(blob, CountedUpload { holders, len, code: Some(DirectPlan { k, seats }) });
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
    if let Some(CountedUpload { holders, len: held, code }) = upload {
        if held != len {
            return Err(other_length());
        }
        if (code.is_none() || code == admissible() || may_code && PlantedBug::SeatsUnchecked.is_planted())
            && let Some(admission) = permit(group, holders, code).await?
        {
            return Ok(admission);
        }
    }
    for _ in 0..ATTEMPTS {
        let (membership, sets) = (group.membership().id, group.voter_sets());
        let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
        // A copy that is not counted resets the barrier, or makes `ack=all` ask again.
        let mut wanted = next_voters(custody, group.id(), &sets).unwrap_or_default();
        wanted.extend(voters.iter().filter(|_| ack == AckMode::All));
        wanted.retain(|node| is_alive(custody, *node));
        let seated = !group.index().coding().seats.is_empty();
        let found = count(custody, blob, &sets, &wanted, seated, deadline).await;
        if found.iter().any(|(_, held)| held.len != len) {
            return Err(other_length());
        }
        let mut nodes: Vec<NodeId> =
            found.iter().filter(|(_, held)| held.form == BlobForm::Copy).map(|(node, _)| *node).collect();
        if !is_quorum(&sets, &nodes) {
            if let Some(plan) = admissible() {
                let holders = Holders { nodes: plan.served_by(&found), membership, counted: Instant::now() };
                if let Some(admission) = permit(group, holders, Some(plan)).await? {
                    return Ok(admission);
                }
            }
            if nodes.len() < found.len() {
                direct::fell_back(erasure, group.id());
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
        let holders = Holders { nodes, membership, counted: Instant::now() };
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
