//! Reads the wrapped data keys of the shards. Reads are strong, and address a shard by a point of its hash range, so
//! that a caller who walks the hash space from 0 misses nothing when a shard splits.

use std::time::Duration;

use futures::StreamExt;
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::encryption::rewrap::{CENSUS_WORKING, Census, SealPage};
use holdfast_wire::error::CallError;
use holdfast_wire::history::HistoryQuery;
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{Freshness, NotRead, Read, ReadRequest, Request, Response, TrailingField};
use holdfast_wire::service::Body;
use holdfast_wire::transport::decode;
use tokio::time::{Instant, sleep, timeout};

use super::leader::LeaderRequest;
use super::progress::RequestNeeds;
use super::retry::BACKOFF;
use super::{RouteError, Router};
use crate::membership::OpenCall;

/// How long a shard's leader has to begin its response.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a census may go without progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const CENSUS_BYTES_MAX: usize = 64 << 20;

/// The response of the shard that holds `range`.
pub struct ShardResponse<T> {
    pub group: GroupId,
    pub range: HashRange,
    pub result: Result<T, CallError>,
}

impl Router {
    /// A page of the bucket's wrapped keys in the shard that holds `point`, and that shard's range.
    pub async fn seals(
        &self,
        bucket: BucketId,
        point: u64,
        after: Vec<u8>,
    ) -> Result<(SealPage, HashRange), RouteError> {
        let shard = self.read_at(point, &Read::Seals { bucket, after }).await?;
        match shard.result.map_err(|error| RouteError::SlowDown(format!("shard {}: {error}", shard.group)))?.0 {
            Response::Seals(page) => Ok((page, shard.range)),
            Response::NotRead(NotRead::NoSuchBucket) => Err(RouteError::NoSuchBucket),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Counts the records of one bucket or of all in the shard that holds `point`. It takes as long as the scan.
    pub async fn census(&self, bucket: Option<BucketId>, point: u64) -> Result<ShardResponse<Census>, RouteError> {
        let ShardResponse { group, range, result } = self.read_at(point, &Read::Census { bucket }).await?;
        let result = match result {
            Ok((Response::Done, body, _open)) => read_census(body).await,
            Ok((Response::NotRead(NotRead::NoSuchBucket), ..)) => return Err(RouteError::NoSuchBucket),
            Ok((other, ..)) => return Err(self.core.unexpected_response(&other)),
            Err(error) => Err(error),
        };
        Ok(ShardResponse { group, range, result })
    }

    pub(super) async fn read_at(
        &self,
        point: u64,
        read: &Read,
    ) -> Result<ShardResponse<(Response, Body, OpenCall)>, RouteError> {
        // A read that waits for every voter gets the time of a write that does.
        let all_voters = matches!(read, Read::History(HistoryQuery::DurablePlan(_)));
        let needs = RequestNeeds { may_overrun: all_voters, all_voters, ..RequestNeeds::default() };
        let deadline = if all_voters { self.core.deadline() } else { Instant::now() + READ_TIMEOUT };

        let mut backoff = BACKOFF;
        loop {
            let place = self.core.view().map().shard_of(point).and_then(|place| Some((place.group, place.range?)));
            let (group, range) = place.ok_or_else(|| RouteError::SlowDown("no shard map is known yet".to_owned()))?;
            let call = |link, _, within: Duration| async move {
                let (freshness, deadline_ms) = (Freshness::Mode(ReadMode::Strong), within.as_millis() as u32);
                let range = TrailingField(Some(range));
                let request = ReadRequest { group, freshness, deadline_ms, read: read.clone(), range };
                self.core.call(&link, Request::Read(request), Body::empty(), within).await
            };
            let lead = LeaderRequest { group: &|_| Some(group), attempt: Duration::MAX, deadline, needs };
            let result = self.core.follow_leader(lead, call).await.map(|led| led.response).map_err(CallError::from);
            if !matches!(result, Err(CallError::Moved(_))) || Instant::now() >= deadline {
                return Ok(ShardResponse { group, range, result });
            }
            sleep(backoff.next_jittered(self.core.next_random())).await;
        }
    }
}

/// A body that ends early fails to decode, so a partial count is never taken for a complete one.
async fn read_census(mut body: Body) -> Result<Census, CallError> {
    let stalled = |_| CallError::Unknown { reason: format!("the count made no progress for {IDLE_TIMEOUT:?}") };
    let mut bytes = Vec::<u8>::new();
    while let Some(chunk) = timeout(IDLE_TIMEOUT, body.stream.next()).await.map_err(stalled)?.transpose()? {
        let is_working = bytes.is_empty();
        bytes.extend(chunk.iter().copied().skip_while(|byte| is_working && *byte == CENSUS_WORKING));
        if bytes.len() > CENSUS_BYTES_MAX {
            return Err(CallError::Malformed { reason: "the count of a shard is too large".to_owned() });
        }
    }
    decode::<(u8, Census)>(&bytes).map(|(_, census)| census)
}
