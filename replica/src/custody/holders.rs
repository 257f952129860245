//! Counts the copies or fragments of a blob before an entry may reference it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::race::Race;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::direct::{self, DirectPlan};
use super::fetch::{self, BlobQuery};
use super::{Custody, living_nodes_upgraded, restore};
use crate::blob::{BlobForm, HeldBlob};
use crate::group::quorum::{self, is_quorum};
use crate::group::{Holders, ProposalPermit, RaftGroup};

/// The RPC path for checking whether a node holds a blob. It takes a [`BlobQuery`] and returns the blob's length as
/// `Option<u64>`.
pub const HOLDS: &str = "/blob/holds";
/// As [`HOLDS`] for shards that have seats. It returns a copy or a fragment, as `Option<HeldBlob>`.
pub const HOLDS_FORM: &str = "/blob/holds-form";
/// The RPC path for making a node fetch a blob that no entry references yet. It takes a [`BlobQuery`] and returns a
/// `bool`, whether the node now has the blob.
pub const PULL: &str = "/blob/pull";

const TIMEOUT: Duration = Duration::from_secs(2);
/// If the first voters have not responded by then, the others are queried too.
const HEDGE_AFTER: Duration = Duration::from_millis(20);
/// How long to wait for the other wanted nodes once a majority has confirmed.
const GRACE: Duration = Duration::from_millis(300);
/// How long a write waits for learners to fetch its blob. The write does not fail if they time out.
const LEARNER_PULL_TIMEOUT: Duration = Duration::from_secs(1);
/// How often holders are counted for one write while the membership keeps changing.
const ATTEMPTS: usize = 4;
/// An upload that no write has referenced after this long is forgotten.
const UPLOAD_RETENTION: Duration = Duration::from_secs(10);

/// Uploads that this node has received as the leader, with their holders and length. They save the first count.
#[derive(Default)]
pub(super) struct Uploads(Mutex<HashMap<BlobQuery, CountedUpload>>);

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
pub fn uploaded(custody: &Custody, blob: BlobQuery, holders: Holders, len: u64) {
    custody.uploads.insert(blob, CountedUpload { holders, len, code: None });
}

/// Records which nodes have confirmed their fragments of an upload.
pub fn uploaded_fragments(
    custody: &Custody,
    blob: BlobQuery,
    holders: Holders,
    len: u64,
    k: CodeWidth,
    seats: BTreeMap<NodeId, Seat>,
) {
    custody.uploads.insert(blob, CountedUpload { holders, len, code: Some(DirectPlan { k, seats }) });
}

/// Handles [`HOLDS`]. The blob is pinned, because the leader is about to rely on the response.
pub async fn holds(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<Option<u64>, CallError> {
    if !custody.blobs.pin(group, blob) {
        return Ok(None);
    }
    Ok(custody.blobs.durable_len(group, blob).await?)
}

/// The length of a node's copy; `None` if it has none or does not answer.
pub(super) async fn held_by(custody: &Custody, node: NodeId, blob: BlobQuery, within: Duration) -> Option<u64> {
    let held = match node == custody.member.id() {
        true => holds(custody, blob).await,
        false => custody.member.ask_peer(node, HOLDS, &blob, within).await,
    };
    held.ok().flatten()
}

/// Handles [`HOLDS_FORM`]. The blob is pinned, as for [`holds`].
pub async fn holds_form(
    custody: &Custody,
    BlobQuery { group, blob }: BlobQuery,
) -> Result<Option<HeldBlob>, CallError> {
    if !custody.blobs.pin(group, blob) {
        return Ok(None);
    }
    let held = custody.blobs.durable(group, blob).await?;
    if held.is_some_and(|held| held.form != BlobForm::Copy) {
        if custody.blobs.is_damaged(group, blob) {
            return Ok(None);
        }
        // This node may have restarted since the upload, and a coded blob has no file to spare.
        custody.blobs.sync_earlier_names().await?;
    }
    Ok(held)
}

async fn form_held_by(custody: &Custody, node: NodeId, blob: BlobQuery, within: Duration) -> Option<HeldBlob> {
    let held = match node == custody.member.id() {
        true => holds_form(custody, blob).await,
        false => custody.member.ask_peer(node, HOLDS_FORM, &blob, within).await,
    };
    held.ok().flatten()
}

/// The voters that the map gives a group, if they are not its voters yet.
pub fn next_voters(custody: &Custody, group: GroupId, sets: &[BTreeSet<u64>]) -> Option<Vec<NodeId>> {
    let layout = custody.member.layout();
    let voters = &layout.map.group(group)?.voters;
    let arrived =
        matches!(sets, [set] if set.len() == voters.len() && voters.iter().all(|voter| set.contains(&voter.0)));
    (!arrived).then(|| voters.clone())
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
    custody: &Custody,
    group: &'a RaftGroup,
    (blob, len): (BlobId, u64),
    ack: AckMode,
    may_code: bool,
    deadline: Instant,
) -> Result<Admission<'a>, CallError> {
    let blob = BlobQuery { group: group.id(), blob };
    let other_length = || CallError::Malformed { reason: "the blob has an unexpected length".to_owned() };
    let admissible = || direct::admissible(custody, group).filter(|_| may_code);
    let upload = custody.uploads.0.lock().remove(&blob);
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
    // Older releases do not send uploads to learners, so each of theirs would reset the barrier.
    let mut supply_learners = living_nodes_upgraded(&custody.member).is_err();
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
                direct::fell_back(custody, group.id());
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
            if is_quorum(&sets, &Box::pin(restore::copies(custody, blob, len, &living, deadline)).await?) {
                continue;
            }
            let reason = format!("{} of {} voters hold the uploaded blob", voters.len() - lacking.len(), voters.len());
            return Err(CallError::Unavailable { reason });
        }
        wanted.retain(|node| !voters.contains(node) && !nodes.contains(node));
        if std::mem::take(&mut supply_learners)
            && pull(custody, blob, &wanted, deadline.min(Instant::now() + LEARNER_PULL_TIMEOUT)).await
        {
            continue;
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

fn is_alive(custody: &Custody, node: NodeId) -> bool {
    node == custody.member.id() || custody.member.peer(node).is_some()
}

/// Returns the nodes that have the blob on disk, with their files. Queries a quorum of `sets` and all of `wanted`, and
/// other voters only if that does not yield a quorum of copies. An unresponsive node causes only a short delay.
/// Fragments are asked for only if the shard is `seated`, and not of older releases, which do not know the request.
async fn count(
    custody: &Custody,
    blob: BlobQuery,
    sets: &[BTreeSet<u64>],
    wanted: &[NodeId],
    seated: bool,
    deadline: Instant,
) -> Vec<(NodeId, HeldBlob)> {
    let within = deadline.saturating_duration_since(Instant::now()).min(TIMEOUT);
    let ask = |node: NodeId| async move {
        let held = match seated && custody.member.peer(node).is_none_or(|peer| peer.takes_fragments) {
            true => form_held_by(custody, node, blob, within).await,
            false => held_by(custody, node, blob, within).await.map(|len| HeldBlob { len, form: BlobForm::Copy }),
        };
        (node, held)
    };
    let mut spare: Vec<NodeId> =
        sets.iter().flatten().collect::<BTreeSet<_>>().into_iter().copied().map(NodeId).collect();
    // A fallback costs more than a wait, but it has to begin before the deadline.
    let patience = if seated && spare.iter().all(|voter| is_alive(custody, *voter)) { within / 2 } else { GRACE };
    spare.sort_by_cached_key(|voter| (*voter != custody.member.id(), custody.member.peer(*voter).is_none()));
    let mut awaited: BTreeSet<NodeId> = wanted.iter().copied().collect();
    let mut first = awaited.clone();
    first.extend(quorum::missing(sets, wanted, &spare).unwrap_or_default());
    spare.retain(|voter| !first.contains(voter));
    let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
    let (mut holders, mut files, mut copies, mut grace) = (Vec::new(), Vec::new(), Vec::new(), None);
    loop {
        if is_quorum(sets, &copies) {
            if awaited.is_empty() {
                break;
            }
            spare.clear();
            grace.get_or_insert_with(|| Instant::now() + GRACE);
        } else if is_quorum(sets, &holders) {
            grace.get_or_insert_with(|| Instant::now() + patience);
        }
        tokio::select! {
            biased;
            answer = asked.next() => match answer {
                Some((node, held)) => {
                    awaited.remove(&node);
                    holders.extend(held.map(|_| node));
                    files.extend(held);
                    match held {
                        Some(HeldBlob { form: BlobForm::Copy, .. }) => copies.push(node),
                        Some(_) | None => asked.extend(spare.drain(..).map(ask)),
                    }
                }
                None => break,
            },
            () = sleep(HEDGE_AFTER), if !spare.is_empty() => asked.extend(spare.drain(..).map(ask)),
            () = sleep_until(grace.unwrap_or(deadline)), if grace.is_some() => break,
        }
    }
    holders.into_iter().zip(files).collect()
}

/// Makes the live nodes among `nodes` fetch a blob from any holder. Returns whether any succeeded.
async fn pull(custody: &Custody, blob: BlobQuery, nodes: &[NodeId], deadline: Instant) -> bool {
    let within = deadline.saturating_duration_since(Instant::now());
    let pulls = nodes.iter().map(|&node| async move {
        match node == custody.member.id() {
            true => timeout_at(deadline, fetch::pull(custody, blob)).await.unwrap_or(false),
            false => {
                custody.member.peer(node).is_some()
                    && custody.member.ask_peer(node, PULL, &blob, within).await.unwrap_or(false)
            }
        }
    });
    join_all(pulls).await.contains(&true)
}
