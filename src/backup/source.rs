//! Reads a backup's data from the cluster, on the node that serves the admin API.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::membership::{MembershipView, NodeLink};
use holdfast_wire::backup::BackupRequest;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::request::{Request, Response, TrailingField};
use holdfast_wire::service::{Body, ServiceResponse};
use tokio::time::Instant;

use crate::cluster::{Cluster, OperationError};

/// Long enough for an election and for a dead node to be detected. A backup that takes hours will encounter both.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6);

/// A snapshot of a group's rows from any of its members: the log index, and the framed chunks.
pub async fn cut(cluster: &Cluster, group: GroupId) -> Result<(u64, Body), OperationError> {
    match call_member(cluster, group, &BackupRequest::Cut { group }).await? {
        (Response::Cut { index }, body) => Ok((index, body)),
        _ => Err(OperationError::UnexpectedResponse),
    }
}

/// Reads a whole blob from any replica that has it.
pub async fn blob(cluster: &Cluster, group: GroupId, blob: BlobId) -> Result<Body, OperationError> {
    match call_member(cluster, group, &BackupRequest::Blob { group, blob }).await? {
        (Response::Done, body) => Ok(body),
        _ => Err(OperationError::UnexpectedResponse),
    }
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
    request: &BackupRequest,
) -> Result<(Response, Body), OperationError> {
    cluster.known_view()?.map().group(group).ok_or(OperationError::NoSuchGroup(group))?;
    let round = |view: Arc<MembershipView>| async move {
        let mut last = CallError::NotLeader { leader: None };
        for member in view.members(group, Instant::now()).collect::<Vec<_>>() {
            match call(member, request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = error,
            }
        }
        Err(last)
    };
    let answer = cluster.router.until_answered(Instant::now() + RETRY_TIMEOUT, round).await;
    answer.map_err(|error| OperationError::of(group, error))
}

async fn call(node: &Arc<NodeLink>, request: BackupRequest) -> ServiceResponse {
    let (answer, _open) = node.call(Request::Backup(request), Body::empty());
    answer.await
}
