//! Sends the queries of rewinds and undeletes, shard by shard, as [`seals`](super::seals) reads wrapped keys.

use holdfast_wire::error::CallError;
use holdfast_wire::history::{HistoryQuery, HistoryResponse};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{NotRead, Read, Response};

use super::{RouteError, Router};

impl Router {
    /// The response of the shard that holds `point`, and that shard's range; `None` if its leader runs a release that
    /// does not know the query.
    pub async fn query_history(
        &self,
        point: u64,
        query: HistoryQuery,
    ) -> Result<Option<(HistoryResponse, HashRange)>, RouteError> {
        holdfast_wire::needed_for_protocol!(5);
        let shard = self.read_at(point, &Read::History(query)).await?;
        match shard.result.map(|(response, ..)| response) {
            Ok(Response::History(response)) => Ok(Some((*response, shard.range))),
            Ok(Response::NotRead(NotRead::NoSuchBucket)) => Err(RouteError::NoSuchBucket),
            Ok(other) => Err(self.core.unexpected_response(&other)),
            Err(CallError::OlderPeer { .. }) => Ok(None),
            Err(error) => Err(RouteError::SlowDown(format!("shard {}: {error}", shard.group))),
        }
    }
}
