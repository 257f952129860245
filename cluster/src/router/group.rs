//! Requests from nodes and operators that address a group rather than a key.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::request::{Freshness, Read, ReadRequest, Request, Response, TrailingField};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::Router;
use super::leader::LeaderRequest;
use super::progress::RequestNeeds;
use super::retry::{BACKOFF, RetryAction, after_leader};
use crate::membership::{MembershipView, NodeLink};

impl Router {
    /// Runs `call` against the group's leader, and repeats it when the leader changes, so it must be idempotent. `call`
    /// receives its timeout, which is at most `attempt`.
    ///
    /// # Errors
    /// [`CallError::Unknown`] if any attempt may have been applied; otherwise the last attempt's error, or
    /// [`CallError::NotLeader`] if there was no leader.
    pub async fn at_leader<T, F>(
        &self,
        group: GroupId,
        attempt: Duration,
        deadline: Instant,
        call: impl Fn(Arc<NodeLink>, Duration) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let lead = LeaderRequest { group: &|_| Some(group), attempt, deadline, needs: RequestNeeds::default() };
        Ok(self.core.follow_leader(lead, |link, _, within| call(link, within)).await?.response)
    }

    /// [`at_leader`](Self::at_leader) for a request.
    pub async fn ask_leader(
        &self,
        group: GroupId,
        request: &Request,
        deadline: Instant,
    ) -> Result<Response, CallError> {
        let call = |link, within| async move {
            self.core.call(&link, request.clone(), Body::empty(), within).await.map(|(response, ..)| response)
        };
        self.at_leader(group, Duration::MAX, deadline, call).await
    }

    /// Runs `call` with the latest view and retries it on transient errors, so it must be idempotent.
    ///
    /// # Errors
    /// The first error that is permanent or occurs after `deadline`.
    pub async fn until_answered<T, F>(
        &self,
        deadline: Instant,
        call: impl Fn(Arc<MembershipView>) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let mut backoff = BACKOFF;
        loop {
            match call(self.core.view()).await {
                Err(error) if after_leader(&error) != RetryAction::GiveUp && Instant::now() < deadline => {}
                answer => return answer,
            }
            tokio::time::sleep(backoff.next_jittered(self.core.next_random())).await;
        }
    }

    /// Fails unless the leader of every shard confirms its quorum. The responses have a constant size.
    pub async fn confirm_shards(&self, within: Duration) -> Result<(), (GroupId, CallError)> {
        // No bucket has this ID, which a leader says only after it has confirmed its quorum.
        self.every_shard(&Read::Usage { bucket: Some(BucketId(u64::MAX)) }, within).await.map(drop)
    }

    /// Sends one strong read to the leader of every shard. Together the responses cover every key once.
    ///
    /// # Errors
    /// The first shard that fails, and its error.
    pub async fn every_shard(&self, read: &Read, within: Duration) -> Result<Vec<Response>, (GroupId, CallError)> {
        let (deadline, deadline_ms) = (Instant::now() + within, within.as_millis() as u32);
        let mut backoff = BACKOFF;
        loop {
            let shards: Vec<_> = self.core.view().map().shards().map(|place| (place.group, place.range)).collect();
            let asked = shards.into_iter().map(|(group, range)| async move {
                let freshness = Freshness::Mode(ReadMode::Strong);
                let read =
                    ReadRequest { group, freshness, deadline_ms, read: read.clone(), range: TrailingField(range) };
                self.ask_leader(group, &Request::Read(read), deadline).await.map_err(|error| (group, error))
            });
            match try_join_all(asked).await {
                Err((_, CallError::Moved(_))) => {
                    tokio::time::sleep(backoff.next_jittered(self.core.next_random())).await
                }
                answers => return answers,
            }
        }
    }
}
