//! Reads a backup's data from the cluster, on the node that serves the admin API.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::membership::{MembershipView, NodeLink};
use holdfast_replica::protocol::BLOB_LOSS;
use holdfast_wire::backup::BackupRequest;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::request::{Request, Response, TrailingField};
use holdfast_wire::service::{Body, ServiceResponse};
use tokio::time::Instant;

use crate::cluster::{Cluster, OperationError};

/// Long enough for an election and for a dead node to be detected. A backup that takes hours will encounter both.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6);
/// Less than the time for which the command waits for a response.
const LOSS_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot of a group's rows from any of its members: the log index, and the framed chunks.
/// The member at position `first` is asked first.
pub async fn cut(cluster: &Cluster, group: GroupId, first: usize) -> Result<(u64, Body), OperationError> {
    match call_member(cluster, group, first, &BackupRequest::Cut { group }).await? {
        (Response::Cut { index }, body) => Ok((index, body)),
        _ => Err(OperationError::UnexpectedResponse),
    }
}

/// Reads a whole blob from any replica that has it, beginning with the member at position `first`.
pub async fn blob(cluster: &Cluster, group: GroupId, blob: BlobId, first: usize) -> Result<Body, OperationError> {
    match call_member(cluster, group, first, &BackupRequest::Blob { group, blob }).await? {
        (Response::Done, body) => Ok(body),
        _ => Err(OperationError::UnexpectedResponse),
    }
}

/// The first response of a member to [`BLOB_LOSS`].
pub(super) async fn blob_loss(cluster: &Cluster, group: GroupId, blob: BlobId, first: usize) -> Option<bool> {
    let deadline = Instant::now() + LOSS_TIMEOUT;
    for member in members(&cluster.router.membership().view(), group, first) {
        let time_left = deadline.checked_duration_since(Instant::now())?;
        if let Ok(lost) = cluster.call(member.node, BLOB_LOSS, &(group, blob), time_left).await {
            return lost;
        }
    }
    None
}

/// Suspends the deletion of blobs on all live nodes for `for_ms`. A value of 0 releases the hold of `backup`.
pub async fn hold_blobs(cluster: &Cluster, backup: Option<u64>, for_ms: u32) -> Result<(), OperationError> {
    cluster.known_view()?;
    let hold = |view: Arc<MembershipView>| async move {
        let living = view.nodes().filter(|node| node.alive(Instant::now()));
        let request = BackupRequest::Hold { for_ms, backup: TrailingField(backup) };
        let asked: Vec<_> = living.map(|node| call(&node.link, request.clone())).collect();
        // A failing node must not prevent a release from reaching the others.
        join_all(asked).await.into_iter().try_for_each(|answer| answer.map(drop))
    };
    let held = cluster.router.until_answered(Instant::now() + RETRY_TIMEOUT, hold).await;
    held.map_err(|error| OperationError::of(GroupId::ROOT, error))
}

/// Tries the live members of a group in turn, until one responds.
async fn call_member(
    cluster: &Cluster,
    group: GroupId,
    first: usize,
    request: &BackupRequest,
) -> Result<(Response, Body), OperationError> {
    cluster.known_view()?.map().group(group).ok_or(OperationError::NoSuchGroup(group))?;
    let round = |view: Arc<MembershipView>| async move {
        let mut last = CallError::NotLeader { leader: None };
        let members = members(&view, group, first);
        let mut all_lack_it = !members.is_empty();
        for member in &members {
            match call(member, request.clone()).await {
                Ok(answer) => return Ok(Ok(answer)),
                Err(error) => last = error,
            }
            all_lack_it &= last == CallError::NotHeld;
        }
        // Waiting for each of many lost blobs would take hours. The command retries those that are not lost.
        if all_lack_it { Ok(Err(last)) } else { Err(last) }
    };
    let answer = cluster.router.until_answered(Instant::now() + RETRY_TIMEOUT, round).await;
    answer.and_then(|answer| answer).map_err(|error| OperationError::of(group, error))
}

/// The live members of a group, beginning with the one at position `first`.
fn members(view: &MembershipView, group: GroupId, first: usize) -> Vec<Arc<NodeLink>> {
    let mut members: Vec<_> = view.members(group, Instant::now()).cloned().collect();
    let first = first.checked_rem(members.len()).unwrap_or(0);
    members.rotate_left(first);
    members
}

async fn call(node: &Arc<NodeLink>, request: BackupRequest) -> ServiceResponse {
    let (answer, _open) = node.call(Request::Backup(request), Body::empty());
    answer.await
}
