//! Requests to a group as such, not about a key: those of nodes and operators.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::{AtEnd, Freshness, Read, ReadRequest, Request, Response};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::Router;
use super::lead::Lead;
use super::retry::{Backoff, Next, after_leader};
use crate::membership::{Link, View};

impl Router {
    /// Does `call` with whoever leads the group, and again as leaders change: it must bear repetition. It is told how long it
    /// may take, `attempt` at most.
    ///
    /// # Errors
    /// [`CallError::Unknown`] if any attempt may have been applied; otherwise the last attempt's error, or
    /// [`CallError::NotLeader`] if nobody led.
    pub async fn at_leader<T, F>(
        &self,
        group: GroupId,
        attempt: Duration,
        deadline: Instant,
        call: impl Fn(Arc<Link>, Duration) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let lead = Lead { group: &|_| Some(group), attempt, deadline };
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

    /// Does `call` by the newest view, and again while its error may pass: it must bear repetition.
    ///
    /// # Errors
    /// The first that would not pass, or that comes after `deadline`.
    pub async fn until_answered<T, F>(&self, deadline: Instant, call: impl Fn(Arc<View>) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let mut backoff = Backoff::new();
        loop {
            match call(self.core.view()).await {
                Err(error) if after_leader(&error) != Next::GiveUp && Instant::now() < deadline => {}
                answer => return answer,
            }
            tokio::time::sleep(backoff.pause(self.core.chance())).await;
        }
    }

    /// The answers of all shards' leaders to one strong read; together they cover every key once.
    ///
    /// # Errors
    /// The first shard that does not answer, and why.
    pub async fn every_shard(&self, read: &Read, within: Duration) -> Result<Vec<Response>, (GroupId, CallError)> {
        let (deadline, deadline_ms) = (Instant::now() + within, within.as_millis() as u32);
        let mut backoff = Backoff::new();
        loop {
            let shards: Vec<_> = self.core.view().map().shards().map(|place| (place.group, place.range)).collect();
            let asked = shards.into_iter().map(|(group, range)| async move {
                let freshness = Freshness::Mode(ReadMode::Strong);
                let read = ReadRequest { group, freshness, deadline_ms, read: read.clone(), range: AtEnd(range) };
                self.ask_leader(group, &Request::Read(read), deadline).await.map_err(|error| (group, error))
            });
            match try_join_all(asked).await {
                Err((_, CallError::Moved(_))) => tokio::time::sleep(backoff.pause(self.core.chance())).await,
                answers => return answers,
            }
        }
    }
}
