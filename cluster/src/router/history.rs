//! Reads the plan of a rewind, shard by shard, as [`seals`](super::seals) reads wrapped keys.

use holdfast_wire::history::{HistoryQuery, HistoryResponse, RewindQuery};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{NotRead, Read, Response};

use super::{RouteError, Router};

impl Router {
    /// A page of the plan in the shard that holds `point`, and that shard's range.
    pub async fn plan_rewind(
        &self,
        point: u64,
        query: RewindQuery,
    ) -> Result<(HistoryResponse, HashRange), RouteError> {
        let shard = self.read_at(point, &Read::History(HistoryQuery::Plan(query))).await?;
        match shard.result.map_err(|error| RouteError::SlowDown(format!("shard {}: {error}", shard.group)))?.0 {
            Response::History(response) => Ok((*response, shard.range)),
            Response::NotRead(NotRead::NoSuchBucket) => Err(RouteError::NoSuchBucket),
            other => Err(self.core.unexpected_response(&other)),
        }
    }
}
