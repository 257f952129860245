//! The time by which the shards date a bucket's changes. The clocks of this process and of its client may be wrong.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::history::{HistoryQuery, HistoryResponse};
use holdfast_wire::recovery::ClockSetback;
use holdfast_wire::request::{NotRead, Read, Response};

use super::HistoryError;
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;

/// This process's clock is used if it is at most this far ahead, because the cluster's time lags by a heartbeat's delay.
const LAG_MAX_MS: u64 = 1000;

pub struct BucketTimes {
    /// The best estimate of the cluster's time, in Unix milliseconds.
    pub now_ms: u64,
    is_in_doubt: bool,
    /// Those of all shards.
    pub setbacks: Vec<ClockSetback>,
}

impl BucketTimes {
    pub async fn read(admin: &Admin, bucket: &Bucket) -> Result<Self, AdminError> {
        let responses = admin.cluster.every_shard(&Read::History(HistoryQuery::Times(bucket.id))).await;
        let own_ms = admin.seams.clock.unix_millis();
        // A leader runs release 0.3.0.
        holdfast_wire::needed_for_protocol!(5);
        if matches!(responses, Err(OperationError::Call { error: CallError::OlderPeer { .. }, .. })) {
            return Ok(Self { now_ms: own_ms, is_in_doubt: false, setbacks: Vec::new() });
        }

        let mut cluster_ms = None;
        let mut setbacks = Vec::new();
        for response in responses? {
            let response = match response {
                Response::History(response) => *response,
                Response::NotRead(NotRead::NoSuchBucket) => continue,
                _ => return Err(OperationError::UnexpectedResponse.into()),
            };
            let HistoryResponse::Times(shard) = response else { return Err(OperationError::UnexpectedResponse.into()) };
            cluster_ms = cluster_ms.max(shard.now_ms);
            setbacks.extend(shard.setbacks);
        }

        let now_ms = cluster_ms.filter(|ms| !(*ms..=ms + LAG_MAX_MS).contains(&own_ms)).unwrap_or(own_ms);
        Ok(Self { now_ms, is_in_doubt: cluster_ms.is_none(), setbacks })
    }

    /// The cluster's time, for a decision that an estimate must not make.
    pub fn certain_ms(&self) -> Result<u64, AdminError> {
        if self.is_in_doubt { Err(AdminError::conflict(HistoryError::TimeInDoubt)) } else { Ok(self.now_ms) }
    }
}
