//! Sends requests about change feeds to nodes and shard leaders.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Assignment, FeedRequest, FeedResponse, FeedSelection, Pull, SenderId, ShardFeeds};
use holdfast_wire::id::{BucketId, GroupId, NodeId};
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::Router;
use super::leader::LeaderRequest;
use super::retry::BACKOFF;
use crate::membership::{MembershipView, NodeLink};

impl Router {
    /// Waits until `node` has readers that need a sender, at most for `wait`.
    pub async fn claim_readers(
        &self,
        node: NodeId,
        sender: SenderId,
        wait: Duration,
    ) -> Result<Vec<Assignment>, CallError> {
        let unknown = || CallError::Unreachable { reason: format!("node {node} is not known") };
        let link = self.core.view().link(node).cloned().ok_or_else(unknown)?;
        let request = FeedRequest::Claim { sender, local: link.local, wait_ms: wait.as_millis() as u32 };
        let within = request.wait() + self.core.options.attempt;
        match call(&link, request, within).await? {
            FeedResponse::Assigned(assignments) => Ok(assignments),
            _ => Err(unexpected()),
        }
    }

    /// Sends a request to the leader of `group`, and follows changes of the leader.
    pub async fn ask_feed(&self, group: GroupId, request: &FeedRequest) -> Result<FeedResponse, CallError> {
        let (attempt, deadline) = (request.wait() + self.core.options.attempt, self.core.deadline() + request.wait());
        let call = |link: Arc<NodeLink>, within| async move { call(&link, request.clone(), within).await };
        self.at_leader(group, attempt, deadline, call).await
    }

    /// Reads changes from the shard that holds the first point of the range, and follows splits. The response is
    /// `Pulled`, `Expired` or `NoFeed`.
    pub async fn pull(&self, pull: &Pull) -> Result<FeedResponse, CallError> {
        let request = |group| FeedRequest::Pull { group, pull: pull.clone() };
        let wait = request(GroupId::ROOT).wait();
        let (attempt, deadline) = (wait + self.core.options.attempt, self.core.deadline() + wait);
        let group = |view: &MembershipView| view.shard_of(pull.range.first);
        let mut backoff = BACKOFF;
        loop {
            let call = |link: Arc<NodeLink>, group, within| async move {
                // Returned as a response, because the retries of one call stay with one shard.
                match call(&link, request(group), within).await {
                    Err(CallError::Moved(split)) => Ok(Err(split)),
                    answer => answer.map(Ok),
                }
            };
            match self.core.follow_leader(LeaderRequest { group: &group, attempt, deadline }, call).await?.response {
                Ok(response) => return Ok(response),
                Err(split) => self.core.membership.learn(split),
            }
            tokio::time::sleep(backoff.next_jittered(self.core.next_random())).await;
        }
    }

    /// Reads the state of the feeds from every shard's leader, with one result for each shard. A shard that has lost
    /// quorum fails at once.
    pub async fn feed_statuses(&self, within: Duration) -> Vec<(GroupId, Result<ShardFeeds, CallError>)> {
        self.feed_statuses_of(None, within).await
    }

    pub(super) async fn feed_statuses_of(
        &self,
        bucket: Option<BucketId>,
        within: Duration,
    ) -> Vec<(GroupId, Result<ShardFeeds, CallError>)> {
        self.ask_for_feeds(&|group| FeedRequest::Status { group, bucket }, within).await
    }

    /// The reports of the shards that respond. The cluster must have format 5.
    pub async fn select_feeds(&self, selection: &FeedSelection, within: Duration) -> Vec<ShardFeeds> {
        let request = |group| FeedRequest::Select { group, selection: selection.clone() };
        self.ask_for_feeds(&request, within).await.into_iter().filter_map(|(_, feeds)| feeds.ok()).collect()
    }

    async fn ask_for_feeds(
        &self,
        request: &(dyn Fn(GroupId) -> FeedRequest + Sync),
        within: Duration,
    ) -> Vec<(GroupId, Result<ShardFeeds, CallError>)> {
        let deadline = Instant::now() + within;
        let shards: Vec<GroupId> = self.core.view().map().shards().map(|place| place.group).collect();
        let ask = |group| async move {
            if !self.core.view().can_lead(group, Instant::now()) {
                return (group, Err(CallError::NotLeader { leader: None }));
            }
            let call = |link: Arc<NodeLink>, within| async move {
                match call(&link, request(group), within).await? {
                    FeedResponse::Status(feeds) => Ok(feeds),
                    _ => Err(unexpected()),
                }
            };
            (group, self.at_leader(group, self.core.options.attempt, deadline, call).await)
        };
        join_all(shards.into_iter().map(ask)).await
    }
}

/// Calls a node without counting the call as load, because most of these requests only wait.
async fn call(link: &Arc<NodeLink>, request: FeedRequest, within: Duration) -> Result<FeedResponse, CallError> {
    let (answer, _) = link.call(Request::Feed(request), Body::empty());
    match tokio::time::timeout(within, answer).await {
        Ok(Ok((Response::Feed(response), _))) => Ok(*response),
        Ok(Ok(_)) => Err(unexpected()),
        Ok(Err(error)) => Err(error),
        Err(_) => Err(CallError::Unknown { reason: format!("no response within {within:?}") }),
    }
}

fn unexpected() -> CallError {
    CallError::Malformed { reason: "a replica returned an unexpected response type".to_owned() }
}
