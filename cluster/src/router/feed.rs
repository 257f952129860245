//! Sends requests about change feeds to nodes and shard leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::bucket_query::NAMES_MAX;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Assignment, FeedRequest, FeedResponse, FeedSelection, Pull, SenderId, ShardFeeds};
use holdfast_wire::id::{BucketId, GroupId, NodeId};
use holdfast_wire::request::{Request, Response};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::Router;
use super::leader::LeaderRequest;
use super::progress::RequestNeeds;
use super::retry::BACKOFF;
use crate::membership::{MembershipView, NodeLink};

type ShardReports = Vec<(GroupId, Result<ShardFeeds, CallError>)>;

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
            let lead = LeaderRequest { group: &group, attempt, deadline, needs: RequestNeeds::default() };
            match self.core.follow_leader(lead, call).await?.response {
                Ok(response) => return Ok(response),
                Err(split) => self.core.membership.learn(split),
            }
            tokio::time::sleep(backoff.next_jittered(self.core.next_random())).await;
        }
    }

    /// Reads the state of these buckets' feeds from every shard's leader, with one result for each shard. A shard that has
    /// lost quorum fails at once.
    pub async fn feed_statuses(&self, buckets: &[BucketId], within: Duration) -> ShardReports {
        if let [only] = buckets {
            return self.ask_for_feeds(&|group| FeedRequest::Status { group, bucket: Some(*only) }, within).await;
        }

        let deadline = Instant::now() + within;
        let mut merged: Option<ShardReports> = None;
        for batch in buckets.chunks(NAMES_MAX) {
            let request = |group| FeedRequest::Select { group, selection: FeedSelection::Of(batch.to_vec()) };
            let page = self.ask_for_feeds(&request, deadline.saturating_duration_since(Instant::now())).await;
            merged = Some(match merged {
                Some(earlier) => merge_pages(earlier, page),
                None => page,
            });
        }
        merged.unwrap_or_default()
    }

    /// The reports of the shards that respond. The cluster must have format 5.
    pub async fn select_feeds(&self, selection: &FeedSelection, within: Duration) -> Vec<ShardFeeds> {
        let request = |group| FeedRequest::Select { group, selection: selection.clone() };
        self.ask_for_feeds(&request, within).await.into_iter().filter_map(|(_, feeds)| feeds.ok()).collect()
    }

    async fn ask_for_feeds(&self, request: &(dyn Fn(GroupId) -> FeedRequest + Sync), within: Duration) -> ShardReports {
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

/// A shard is known only if it has reported both pages for the same range. Otherwise a split came in between.
fn merge_pages(earlier: ShardReports, later: ShardReports) -> ShardReports {
    let mut earlier: BTreeMap<_, _> = earlier.into_iter().collect();
    let merge = |(group, page): (GroupId, Result<ShardFeeds, CallError>)| {
        let merged = match (earlier.remove(&group), page) {
            (Some(Err(error)), _) | (_, Err(error)) => Err(error),
            (Some(Ok(mut shard)), Ok(page)) if shard.range == page.range => {
                shard.feeds.extend(page.feeds);
                Ok(shard)
            }
            (_, Ok(_)) => Err(CallError::unavailable("the shard was split while it reported its feeds")),
        };
        (group, merged)
    };
    later.into_iter().map(merge).collect()
}

/// Calls a node without counting the call as load, because most of these requests only wait.
pub(super) async fn call(
    link: &Arc<NodeLink>,
    request: FeedRequest,
    within: Duration,
) -> Result<FeedResponse, CallError> {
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

#[cfg(test)]
mod tests {
    use holdfast_wire::placement::HashRange;

    use super::*;

    #[test]
    fn a_shard_that_was_split_between_two_pages_is_unknown() {
        let report = |group, range| {
            (GroupId(group), Ok(ShardFeeds { group: GroupId(group), range, limit: 0, feeds: Vec::new() }))
        };
        let [halves, quarters] = [HashRange::tile(2), HashRange::tile(4)];
        let earlier = vec![report(1, halves[0]), report(2, halves[1])];
        let later = vec![report(1, halves[0]), report(2, quarters[2]), report(3, quarters[3])];
        let known: Vec<bool> = merge_pages(earlier, later).iter().map(|(_, shard)| shard.is_ok()).collect();
        assert_eq!(known, [true, false, false]);
    }
}
