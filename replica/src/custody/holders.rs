//! Counts the copies of a blob before an entry may name it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::race::Race;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::living_nodes_upgraded;
use crate::group::quorum::{self, is_quorum};
use crate::group::{Group, Holders, Permit};
use crate::node::Host;
use crate::task::repair;

/// The path of a [`BlobAsk`] whether a blob is held; answered with `Option<u64>`, its length.
pub const HOLDS: &str = "/blob/holds";
/// The path of a [`BlobAsk`] to fetch a blob that no entry names yet; answered with `bool`, whether it is there now.
pub const PULL: &str = "/blob/pull";

const TIMEOUT: Duration = Duration::from_secs(2);
/// If the first voters have not answered by then, the others are asked too.
const HEDGE_AFTER: Duration = Duration::from_millis(20);
/// Once a majority has confirmed, how long the other nodes that matter are waited for.
const GRACE: Duration = Duration::from_millis(300);
/// How long a write waits for learners to fetch its blob. A write is not refused for them.
const LEARNER_PULL_TIMEOUT: Duration = Duration::from_secs(1);
/// How often holders are counted for one write while the membership keeps changing.
const ATTEMPTS: usize = 4;
/// An upload that no write has named by then is forgotten.
const UPLOAD_RETENTION: Duration = Duration::from_secs(10);

/// Names a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlobAsk {
    /// The group.
    pub group: GroupId,
    /// The blob.
    pub blob: BlobId,
}

/// Uploads that this node has received as the leader, with their holders and length. They save the first count.
#[derive(Default)]
pub(super) struct Uploads(Mutex<HashMap<BlobAsk, (Holders, u64)>>);

/// Remembers who has confirmed an upload.
pub fn uploaded(host: &Host, blob: BlobAsk, holders: Holders, len: u64) {
    let mut uploads = host.custody().uploads.0.lock();
    uploads.retain(|_, (holders, _)| holders.counted.elapsed() < UPLOAD_RETENTION);
    uploads.insert(blob, (holders, len));
}

/// Answers [`HOLDS`]. The blob is pinned, because the leader is about to rely on the answer.
pub async fn holds(host: &Host, BlobAsk { group, blob }: BlobAsk) -> Result<Option<u64>, CallError> {
    if !host.blobs().pin(group, blob) {
        return Ok(None);
    }
    Ok(host.blobs().durable_len(group, blob).await?)
}

/// The length of a node's copy; `None` if it has none or does not answer.
pub(super) async fn held_by(host: &Host, node: NodeId, blob: BlobAsk, within: Duration) -> Option<u64> {
    let held = match node == host.id() {
        true => holds(host, blob).await,
        false => host.ask_peer(node, HOLDS, &blob, within).await,
    };
    held.ok().flatten()
}

/// The voters that the map gives a group, if they are not its voters yet.
pub fn next_voters(host: &Host, group: GroupId, sets: &[BTreeSet<u64>]) -> Option<Vec<NodeId>> {
    let layout = host.layout();
    let layout = layout.borrow();
    let voters = &layout.map.group(group)?.voters;
    let arrived =
        matches!(sets, [set] if set.len() == voters.len() && voters.iter().all(|voter| set.contains(&voter.0)));
    (!arrived).then(|| voters.clone())
}

/// Gets the permit for an entry that names a blob of `len` bytes, and the nodes that are known to hold it. This node may
/// lack it, as any follower may: it fetches what its index names.
///
/// # Errors
/// If no majority of the voters has the blob and it cannot be brought there in time.
pub async fn admit<'a>(
    host: &Host,
    group: &'a Group,
    (blob, len): (BlobId, u64),
    ack: AckMode,
    deadline: Instant,
) -> Result<(Permit<'a>, Vec<NodeId>), CallError> {
    let blob = BlobAsk { group: group.id(), blob };
    let other_length = || CallError::Malformed { reason: "the blob has another length".to_owned() };
    let upload = host.custody().uploads.0.lock().remove(&blob);
    if let Some((holders, held)) = upload {
        if held != len {
            return Err(other_length());
        }
        if let Some(permit) = group.admit(&holders).await? {
            return Ok((permit, holders.nodes));
        }
    }
    // Older releases do not send uploads to learners, so each of theirs would reset the barrier.
    let mut supply_learners = living_nodes_upgraded(host).is_err();
    for _ in 0..ATTEMPTS {
        let (membership, sets) = (group.membership().id, group.voter_sets());
        let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
        // A copy that is not counted resets the barrier, or makes `ack=all` ask again.
        let mut wanted = next_voters(host, group.id(), &sets).unwrap_or_default();
        wanted.extend(voters.iter().filter(|_| ack == AckMode::All));
        wanted.retain(|node| *node == host.id() || host.peer(*node).is_some());
        let found = count(host, blob, &sets, &wanted, deadline).await;
        if found.iter().any(|(_, held)| *held != len) {
            return Err(other_length());
        }
        let nodes: Vec<NodeId> = found.into_iter().map(|(node, _)| node).collect();
        if !is_quorum(&sets, &nodes) {
            // The voters may have changed during the upload. The former ones still have the blob.
            let lacking: Vec<NodeId> = voters.iter().copied().filter(|voter| !nodes.contains(voter)).collect();
            if pull(host, blob, &lacking, deadline).await {
                continue;
            }
            let reason = format!("{} of {} voters hold the uploaded blob", voters.len() - lacking.len(), voters.len());
            return Err(CallError::Unavailable { reason });
        }
        wanted.retain(|node| !voters.contains(node) && !nodes.contains(node));
        if std::mem::take(&mut supply_learners)
            && pull(host, blob, &wanted, deadline.min(Instant::now() + LEARNER_PULL_TIMEOUT)).await
        {
            continue;
        }
        let holders = Holders { nodes, membership, counted: Instant::now() };
        if let Some(permit) = group.admit(&holders).await? {
            return Ok((permit, holders.nodes));
        }
    }
    Err(CallError::Unavailable { reason: "the voters kept changing while the blob's copies were counted".to_owned() })
}

/// Who has the blob on disk, and how long it is there. Asks a quorum of `sets` and all of `wanted`, and other voters only
/// if that is not enough. A silent node holds nobody up for long.
async fn count(
    host: &Host,
    blob: BlobAsk,
    sets: &[BTreeSet<u64>],
    wanted: &[NodeId],
    deadline: Instant,
) -> Vec<(NodeId, u64)> {
    let within = deadline.saturating_duration_since(Instant::now()).min(TIMEOUT);
    let ask = |node: NodeId| async move { (node, held_by(host, node, blob, within).await) };
    let mut spare: Vec<NodeId> =
        sets.iter().flatten().collect::<BTreeSet<_>>().into_iter().copied().map(NodeId).collect();
    spare.sort_by_cached_key(|voter| (*voter != host.id(), host.peer(*voter).is_none()));
    let mut awaited: BTreeSet<NodeId> = wanted.iter().copied().collect();
    let mut first = awaited.clone();
    first.extend(quorum::missing(sets, wanted, &spare).unwrap_or_default());
    spare.retain(|voter| !first.contains(voter));
    let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
    let (mut holders, mut lens, mut grace) = (Vec::new(), Vec::new(), None);
    loop {
        if is_quorum(sets, &holders) {
            if awaited.is_empty() {
                break;
            }
            spare.clear();
            grace.get_or_insert_with(|| Instant::now() + GRACE);
        }
        tokio::select! {
            biased;
            answer = asked.next() => match answer {
                Some((node, held)) => {
                    awaited.remove(&node);
                    match held {
                        Some(len) => {
                            holders.push(node);
                            lens.push(len);
                        }
                        None => asked.extend(spare.drain(..).map(ask)),
                    }
                }
                None => break,
            },
            () = sleep(HEDGE_AFTER), if !spare.is_empty() => asked.extend(spare.drain(..).map(ask)),
            () = sleep_until(grace.unwrap_or(deadline)), if grace.is_some() => break,
        }
    }
    holders.into_iter().zip(lens).collect()
}

/// Has the living ones of `nodes` fetch a blob from wherever it is. Returns whether any has.
async fn pull(host: &Host, blob: BlobAsk, nodes: &[NodeId], deadline: Instant) -> bool {
    let within = deadline.saturating_duration_since(Instant::now());
    let pulls = nodes.iter().map(|&node| async move {
        match node == host.id() {
            true => timeout_at(deadline, repair::pull(host, blob)).await.unwrap_or(false),
            false => host.peer(node).is_some() && host.ask_peer(node, PULL, &blob, within).await.unwrap_or(false),
        }
    });
    join_all(pulls).await.contains(&true)
}
