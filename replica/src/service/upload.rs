//! Large bodies: onto the disks of a majority before an entry names them.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::race::Race;
use holdfast_wire::request::Response;
use holdfast_wire::service::Body;
use holdfast_wire::transport::encode;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::blob::fanout;
use crate::group::quorum;
use crate::node::Host;

/// The path of a [`BlobAsk`] whether a blob is held; answered with `Option<u64>`, its length.
pub const HOLDS: &str = "/blob/holds";
/// The path of a [`BlobAsk`] to reclaim a blob that no entry names.
pub const RECLAIM: &str = "/blob/reclaim";

const ASK_WITHIN: Duration = Duration::from_secs(2);
/// A voter that has not said by then whether it holds a blob is not waited for alone.
const ASK_OTHERS_AFTER: Duration = Duration::from_millis(20);

/// Names a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobAsk {
    /// The group.
    pub group: GroupId,
    /// The blob.
    pub blob: BlobId,
}

/// Receives a body, fans it out, and answers once a majority of voters, this one included, has it on disk.
pub async fn upload(host: &Host, id: GroupId, blob: BlobId, body: Body) -> Result<Response, CallError> {
    let group = host.group(id)?;
    let sets = group.voter_sets();
    let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
    if !group.leads() {
        let leader = group.leader().filter(|leader| *leader != host.id());
        let heard = leader.is_some_and(|leader| host.peer(leader).is_some());
        if !(heard && voters.contains(&host.id()) && has_sound_disk(host)) {
            return Err(CallError::NotLeader { leader });
        }
    }
    // A follower that is known to be dead would hold the upload up; it fetches the blob when it is back.
    let followers: Vec<_> = voters
        .iter()
        .filter(|voter| **voter != host.id() && host.peer(**voter).is_some())
        .filter_map(|voter| host.peers().target(*voter).map(|target| (*voter, target)))
        .collect();
    let (holders, len) = fanout::receive(
        host.blobs(),
        host.client(),
        followers,
        host.id(),
        id,
        blob,
        body.stream,
        quorum::enough(&sets),
    )
    .await?;
    host.staged().uploaded(blob, holders.clone(), len);
    Ok(Response::Uploaded { holders })
}

/// Whether this node's disk has room and keeps up: a leader whose has not gives its leaderships away, and a follower
/// whose has not leaves uploads to its leader.
fn has_sound_disk(host: &Host) -> bool {
    host.log().has_room(0) && host.blobs().check_space().is_ok() && host.tasks().slow_disk.p99_us() == 0
}

/// Reclaims a blob here and at the other voters, unless an entry names it.
pub async fn drop_blob(host: &Host, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = host.group(id)?;
    drop_here(host, id, blob).await?;
    let asks = group.status().voters.into_iter().filter(|voter| *voter != host.id()).map(|voter| async move {
        let Some(target) = host.peers().target(voter) else { return };
        let head = encode(&BlobAsk { group: id, blob });
        // What is not reclaimed now is found as an orphan later.
        let _ = host.client().ask(&target, RECLAIM, head, Bytes::new(), ASK_WITHIN).await;
    });
    futures::future::join_all(asks).await;
    Ok(())
}

/// Reclaims a blob of this node, unless an entry names it.
pub async fn drop_here(host: &Host, id: GroupId, blob: BlobId) -> Result<(), CallError> {
    let group = host.group(id)?;
    // An entry that names it may be committed and not yet applied here.
    let deadline = Instant::now() + ASK_WITHIN;
    let index = group.read_index(deadline).await?;
    group.wait_applied(index, deadline).await?;
    if group.index().references(blob).map_err(super::unavailable)? > 0 {
        return Err(CallError::Malformed { reason: "an object names the blob".to_owned() });
    }
    host.staged().committed(blob);
    Ok(host.blobs().remove(id, blob).await?)
}

/// The length of a blob that is here.
pub async fn held_len(host: &Host, group: GroupId, blob: BlobId) -> Result<Option<u64>, CallError> {
    Ok(host.blobs().open_blob(group, blob).await?.map(|reader| reader.len()))
}

/// Who has the blob on disk, and how long it is there: a quorum of `sets` if there is one. No more are asked than that takes, and
/// one that is silent holds nobody up.
pub async fn ask_holders(
    host: &Host,
    group: GroupId,
    blob: BlobId,
    sets: &[BTreeSet<u64>],
    deadline: Instant,
) -> Vec<(NodeId, u64)> {
    let within = deadline.saturating_duration_since(Instant::now()).min(ASK_WITHIN);
    let ask = |voter: NodeId| async move {
        let held = match voter == host.id() {
            true => held_len(host, group, blob).await,
            false => host.ask_peer(voter, HOLDS, &BlobAsk { group, blob }, within).await,
        };
        Some((voter, held.ok()??))
    };
    let mut voters: Vec<NodeId> =
        sets.iter().flatten().collect::<BTreeSet<_>>().into_iter().copied().map(NodeId).collect();
    voters.sort_by_cached_key(|voter| (*voter != host.id(), host.peer(*voter).is_none()));
    let first = quorum::missing(sets, &[], &voters).unwrap_or_default();
    voters.retain(|voter| !first.contains(voter));
    let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
    let (mut holders, mut lens) = (Vec::new(), Vec::new());
    while !quorum::is_quorum(sets, &holders) {
        tokio::select! {
            biased;
            answer = asked.next() => match answer {
                Some(Some((voter, len))) => {
                    holders.push(voter);
                    lens.push(len);
                }
                Some(None) => asked.extend(voters.drain(..).map(ask)),
                None => break,
            },
            () = sleep(ASK_OTHERS_AFTER), if !voters.is_empty() => asked.extend(voters.drain(..).map(ask)),
        }
    }
    holders.into_iter().zip(lens).collect()
}
