//! Counts the copies or fragments of a blob before an entry may reference it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::race::Race;
use tokio::time::{Instant, sleep, sleep_until};

use super::Custody;
use crate::blob::{BlobForm, HeldBlob};
use crate::group::quorum::{self, is_quorum};
use crate::protocol::{BlobQuery, HOLDS_FORM, PULL};

const TIMEOUT: Duration = Duration::from_secs(2);
/// Busy disks lengthen a count up to this time, which the pin of the first holder outlasts.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// If the first voters have not responded by then, the others are queried too.
const HEDGE_AFTER: Duration = Duration::from_millis(20);
/// How long to wait for the other wanted nodes once a majority has confirmed.
const GRACE: Duration = Duration::from_millis(300);

/// The length of this node's copy. The blob is pinned, because the leader is about to rely on the response.
pub async fn holds(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<Option<u64>, CallError> {
    if !custody.blobs.pin(group, blob) {
        return Ok(None);
    }
    Ok(custody.blobs.durable_len(group, blob).await?)
}

/// The length of a node's copy; `None` if it has none or does not answer.
pub async fn held_by(custody: &Custody, node: NodeId, blob: BlobQuery, within: Duration) -> Option<u64> {
    let held = custody.member.call(node, HOLDS_FORM, &blob, within).await.ok().flatten()?;
    (held.form == BlobForm::Copy).then_some(held.len)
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

/// The voters that the map gives a group, if they are not its voters yet.
pub fn next_voters(custody: &Custody, group: GroupId, sets: &[BTreeSet<u64>]) -> Option<Vec<NodeId>> {
    let layout = custody.member.layout();
    let voters = &layout.map.group(group)?.voters;
    let arrived =
        matches!(sets, [set] if set.len() == voters.len() && voters.iter().all(|voter| set.contains(&voter.0)));
    (!arrived).then(|| voters.clone())
}

/// Whether `node` is this one, or sends heartbeats.
pub fn is_alive(custody: &Custody, node: NodeId) -> bool {
    node == custody.member.id() || custody.member.peer(node).is_some()
}

/// Whether `node` is alive, and not much slower than its peers.
pub fn is_healthy(custody: &Custody, node: NodeId) -> bool {
    is_alive(custody, node) && custody.member.view().slow_resource(node, Instant::now()).is_none()
}

/// The responses to a [`count`].
pub struct HolderCount {
    /// The nodes that have the blob on disk, with their files.
    pub found: Vec<(NodeId, HeldBlob)>,
    /// The nodes that have responded at all.
    pub responded: Vec<NodeId>,
}

/// Finds the nodes that have the blob on disk. Queries a quorum of `sets` and all of `wanted`, and
/// other voters only if that does not yield a quorum of copies. An unresponsive node causes only a short delay.
/// Fragments count only if the shard is `seated`.
pub async fn count(
    custody: &Custody,
    blob: BlobQuery,
    sets: &[BTreeSet<u64>],
    wanted: &[NodeId],
    seated: bool,
    deadline: Instant,
) -> HolderCount {
    let timeout = custody.member.view().with_queue_time(blob.group, TIMEOUT).min(TIMEOUT_MAX);
    let within = deadline.saturating_duration_since(Instant::now()).min(timeout);
    let ask = |node: NodeId| async move {
        let response = custody.member.call(node, HOLDS_FORM, &blob, within).await;
        (node, response.map(|held| held.filter(|held| seated || held.form == BlobForm::Copy)))
    };
    let mut spare: Vec<NodeId> =
        sets.iter().flatten().collect::<BTreeSet<_>>().into_iter().copied().map(NodeId).collect();
    // A fallback costs more than a wait, but it has to begin before the deadline.
    let patience = if seated && spare.iter().all(|voter| is_alive(custody, *voter)) { within / 2 } else { GRACE };
    spare.sort_by_cached_key(|voter| (!is_healthy(custody, *voter), *voter != custody.member.id()));
    let mut awaited: BTreeSet<NodeId> = wanted.iter().copied().collect();
    let mut first = awaited.clone();
    first.extend(quorum::missing(sets, wanted, &spare).unwrap_or_default());
    spare.retain(|voter| !first.contains(voter));
    let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
    let (mut holders, mut files, mut copies, mut grace) = (Vec::new(), Vec::new(), Vec::new(), None);
    let mut responded = Vec::new();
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
                Some((node, response)) => {
                    if !matches!(response, Err(CallError::Unknown { .. } | CallError::Unreachable { .. })) {
                        responded.push(node);
                    }
                    let held = response.ok().flatten();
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
    HolderCount { found: holders.into_iter().zip(files).collect(), responded }
}

/// Makes the live nodes among `nodes` fetch a blob from any holder. Returns whether any succeeded.
pub async fn pull(custody: &Custody, blob: BlobQuery, nodes: &[NodeId], deadline: Instant) -> bool {
    let within = deadline.saturating_duration_since(Instant::now());
    let pulls = nodes.iter().map(|&node| async move {
        is_alive(custody, node) && custody.member.call_bounded(node, PULL, &blob, within).await == Ok(true)
    });
    join_all(pulls).await.contains(&true)
}
