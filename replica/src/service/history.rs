//! Answers the queries of rewinds and undeletes.

use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::history::{HistoryQuery, HistoryResponse};
use holdfast_wire::recovery::ShardTimes;
use tokio::time::Instant;

use super::Handler;
use crate::custody::{ack_all, probe};
use crate::file::blocking;
use crate::group::RaftGroup;
use crate::index::IndexReader;

pub async fn answer(
    handler: &Handler,
    group: &RaftGroup,
    reader: IndexReader,
    query: HistoryQuery,
    deadline: Instant,
) -> Result<HistoryResponse, CallError> {
    let now_ms = handler.member.now_ms();
    let response = match query {
        HistoryQuery::States(buckets) => reader.history_states(&buckets).map(HistoryResponse::States),
        HistoryQuery::Activity(query) => reader.history_activity(&query),
        // A clock that is behind would look like a setback.
        HistoryQuery::Plan(_) | HistoryQuery::DurablePlan(_) if !handler.member.knows_the_time() => {
            return Err(CallError::unavailable("the time is in doubt"));
        }
        // A plan makes thousands of index calls, which would compete with those of the previous page's write.
        HistoryQuery::Plan(query) => blocking(|| reader.plan_rewind(&query, now_ms)).map(|(page, _)| page),
        HistoryQuery::DurablePlan(query) => {
            let (page, skipped) = blocking(|| reader.plan_rewind(&query, now_ms)).map_err(CallError::unavailable)?;
            if let Some(blobs) = skipped {
                ack_all::wait_for_applied(&handler.custody, group, &reader, &blobs, deadline).await?;
            }
            Ok(page)
        }
        HistoryQuery::Times(bucket) => reader.setbacks(bucket, now_ms).map(|setbacks| {
            HistoryResponse::Times(ShardTimes { now_ms: handler.member.knows_the_time().then_some(now_ms), setbacks })
        }),
        HistoryQuery::Source { bucket, key, seq } => {
            reader.undelete_source(bucket, &key, seq).map(|source| HistoryResponse::Source(Box::new(source)))
        }
        HistoryQuery::Unreadable { blobs, read_ms, must_read } => {
            let read_time = Duration::from_millis(read_ms.into());
            Ok(HistoryResponse::Unreadable(
                probe::unreadable(&handler.custody, group, blobs, read_time, must_read).await?,
            ))
        }
    };
    response.map_err(CallError::unavailable)
}
