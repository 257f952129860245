//! What a backup reads of the cluster.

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

use super::{Cluster, OperationError};

/// Long enough for an election, and for a node that has died to count as dead: a backup of hours meets both.
const RETRY_WINDOW: Duration = Duration::from_secs(6);

impl Cluster {
    /// All rows of a group as of now, from any of its members: the log index of which they are, and the framed chunks.
    pub async fn cut(&self, group: GroupId) -> Result<(u64, Body), OperationError> {
        match self.ask_member(group, &BackupRequest::Cut { group }).await? {
            (Response::Cut { index }, body) => Ok((index, body)),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    /// A whole blob, from any holder.
    pub async fn blob(&self, group: GroupId, blob: BlobId) -> Result<Body, OperationError> {
        match self.ask_member(group, &BackupRequest::Blob { group, blob }).await? {
            (Response::Done, body) => Ok(body),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    /// Has every living node keep its blobs for so long. 0 ms releases the hold of `backup`.
    pub async fn hold_blobs(&self, backup: Option<u64>, for_ms: u32) -> Result<(), OperationError> {
        self.heard()?;
        let hold = |view: Arc<MembershipView>| async move {
            let living = view.nodes().filter(|node| node.alive(Instant::now()));
            let request = BackupRequest::Hold { for_ms, backup: TrailingField(backup) };
            let asked: Vec<_> = living.map(|node| ask(&node.link, request.clone())).collect();
            // A node that fails must not keep a release from reaching the others.
            join_all(asked).await.into_iter().try_for_each(|answer| answer.map(drop))
        };
        let held = self.router.until_answered(Instant::now() + RETRY_WINDOW, hold).await;
        held.map_err(|error| OperationError::of(GroupId::ROOT, error))
    }

    /// Asks one living member after the other, until one answers.
    async fn ask_member(&self, group: GroupId, request: &BackupRequest) -> Result<(Response, Body), OperationError> {
        self.heard()?.map().group(group).ok_or(OperationError::NoSuchGroup(group))?;
        let round = |view: Arc<MembershipView>| async move {
            let mut last = CallError::NotLeader { leader: None };
            for member in view.members(group, Instant::now()).collect::<Vec<_>>() {
                match ask(member, request.clone()).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => last = error,
                }
            }
            Err(last)
        };
        let answer = self.router.until_answered(Instant::now() + RETRY_WINDOW, round).await;
        answer.map_err(|error| OperationError::of(group, error))
    }
}

async fn ask(node: &Arc<NodeLink>, request: BackupRequest) -> ServiceResponse {
    let (answer, _open) = node.call(Request::Backup(request), Body::empty());
    answer.await
}
