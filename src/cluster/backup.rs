//! What a backup reads of the cluster.

use std::sync::Arc;

use futures::future::try_join_all;
use holdfast_cluster::membership::Link;
use holdfast_wire::backup::BackupRequest;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::{Answer, Body};
use tokio::time::Instant;

use super::{Cluster, OperationError};

impl Cluster {
    /// All rows of a group as of now, from any of its members: the log index of which they are, and the framed chunks.
    pub async fn cut(&self, group: GroupId) -> Result<(u64, Body), OperationError> {
        match self.ask_member(group, BackupRequest::Cut { group }).await? {
            (Response::Cut { index }, body) => Ok((index, body)),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    /// A whole blob, from any holder.
    pub async fn blob(&self, group: GroupId, blob: BlobId) -> Result<Body, OperationError> {
        match self.ask_member(group, BackupRequest::Blob { group, blob }).await? {
            (Response::Done, body) => Ok(body),
            _ => Err(OperationError::OtherAnswer),
        }
    }

    /// Has every living node keep its blobs for so long.
    pub async fn hold_blobs(&self, for_ms: u32) -> Result<(), OperationError> {
        let view = self.heard()?;
        let living = view.nodes().filter(|node| node.alive(Instant::now()));
        let asked: Vec<_> = living.map(|node| ask(&node.link, BackupRequest::Hold { for_ms })).collect();
        try_join_all(asked).await.map(drop).map_err(|error| OperationError::of(GroupId::ROOT, error))
    }

    /// Asks one living member after the other, until one answers.
    async fn ask_member(&self, group: GroupId, request: BackupRequest) -> Result<(Response, Body), OperationError> {
        let view = self.heard()?;
        view.map().group(group).ok_or(OperationError::NoSuchGroup(group))?;
        let mut last = OperationError::NoLeader(group);
        for member in view.members(group, Instant::now()).collect::<Vec<_>>() {
            match ask(member, request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = OperationError::of(group, error),
            }
        }
        Err(last)
    }
}

async fn ask(node: &Arc<Link>, request: BackupRequest) -> Answer {
    let (answer, _open) = node.call(Request::Backup(request), Body::empty());
    answer.await
}
