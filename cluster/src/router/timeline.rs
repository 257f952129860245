//! Looks for positions in the timelines of the shards, and keeps those of other sites in the root group.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::feed::{FeedRequest, FeedResponse};
use holdfast_wire::format::TIMELINE_FORMAT;
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{PairScope, TimelinePosition, TimelineVerdict, WitnessChange, WitnessedPositions};
use holdfast_wire::request::{Response, RootRequest};
use tokio::time::Instant;

use super::{RouteError, Router, feed};
use crate::membership::NodeLink;

impl Router {
    /// Whether the cluster's format has timelines. Fails while that is unknown.
    pub fn has_timelines(&self) -> Result<bool, RouteError> {
        self.check_format_is_known()?;
        Ok(self.site_format() >= TIMELINE_FORMAT)
    }

    /// Returns `None` if the scope has no partner, or the cluster no timelines.
    pub async fn witnessed(&self, scope: PairScope) -> Result<Option<WitnessedPositions>, RouteError> {
        if !self.has_timelines()? {
            return Ok(None);
        }

        match self.core.ask_root(RootRequest::Witnessed(scope), self.core.deadline()).await? {
            Response::Witnessed(witnessed) => Ok(witnessed.map(|witnessed| *witnessed)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    pub async fn witness(&self, change: WitnessChange) -> Result<(), RouteError> {
        match self.core.lead_root(RootRequest::Witness(change)).await? {
            Response::Done => Ok(()),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Asks the shards that meet `range` whether they still have these positions.
    pub async fn find_lost(
        &self,
        positions: &[TimelinePosition],
        range: HashRange,
        within: Duration,
    ) -> TimelineVerdict {
        let deadline = Instant::now() + within;
        let mut queries = Vec::new();
        for shard in self.core.view().map().shards() {
            if let Some(held) = shard.range.filter(|held| held.meets(&range)) {
                queries.push(self.lost_in_shard(shard.group, held, positions, deadline));
            }
        }
        let responses = join_all(queries).await;

        let is_complete = !responses.is_empty() && responses.iter().all(Option::is_some);
        let lost: Vec<TimelinePosition> = responses.into_iter().flatten().flatten().collect();
        if !lost.is_empty() {
            TimelineVerdict::Lost(lost)
        } else if is_complete {
            TimelineVerdict::Intact
        } else {
            TimelineVerdict::Unknown
        }
    }

    /// Returns `None` if the shard does not respond for the range `held`, which a split may have changed.
    async fn lost_in_shard(
        &self,
        group: GroupId,
        held: HashRange,
        positions: &[TimelinePosition],
        deadline: Instant,
    ) -> Option<Vec<TimelinePosition>> {
        let positions: Vec<_> = positions.iter().filter(|position| position.range.meets(&held)).copied().collect();
        if positions.is_empty() {
            return Some(Vec::new());
        }
        if !self.core.view().can_lead(group, Instant::now()) {
            return None;
        }

        let request = &FeedRequest::FindLost { group, positions };
        let call = |link: Arc<NodeLink>, within| async move { feed::call(&link, request.clone(), within).await };
        match self.at_leader(group, self.core.options.attempt, deadline, call).await {
            Ok(FeedResponse::Lost { range, positions }) if range == held || !positions.is_empty() => Some(positions),
            _ => None,
        }
    }
}
