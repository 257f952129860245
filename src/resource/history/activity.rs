//! The writes and deletes of a bucket over time, which show when an accident happened.

use holdfast_wire::history::{ActivityQuery, HistoryQuery, HistoryResponse, SLOTS_MAX};
use schemars::JsonSchema;
use serde::Serialize;

use super::times::BucketTimes;
use super::{HistoryError, ask_every_shard, require_window, totals};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::timestamp;

const SLOTS_DEFAULT: u32 = 120;
/// Shards count changes by the second.
const SECOND_MS: u64 = 1000;

/// The query parameters, as the client has sent them.
pub struct ActivityRequest {
    pub from: Option<String>,
    pub to: Option<String>,
    pub slots: Option<String>,
}

/// The changes of a bucket's current objects in consecutive slots of time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ActivityView {
    pub slot_seconds: u64,
    /// Oldest first.
    pub slots: Vec<ActivitySlot>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ActivitySlot {
    /// In RFC 3339.
    pub start: String,
    /// How often a key got a new current object.
    pub writes: u64,
    /// How often a key lost its current object without getting another.
    pub deletes: u64,
}

pub async fn activity(admin: &Admin, name: &str, request: ActivityRequest) -> Result<ActivityView, AdminError> {
    let bucket = admin.bucket(name).await?;
    let now_ms = BucketTimes::read(admin, &bucket).await?.now_ms;
    let parse = |text: Option<String>| text.map(|text| timestamp::parse_past(&text, now_ms)).transpose();
    let from_ms = parse(request.from).map_err(AdminError::invalid)?;
    let to_ms = parse(request.to).map_err(AdminError::invalid)?;
    let most_slots = request.slots.map_or(Ok(SLOTS_DEFAULT), parse_slots)?;

    let window = require_window(&bucket)?;
    let from_ms = match from_ms {
        Some(from_ms) => from_ms,
        None => totals(admin, &bucket).await?.earliest_ms(window, now_ms),
    };
    if to_ms.is_some_and(|to_ms| to_ms < from_ms) {
        return Err(AdminError::invalid("`to` is before `from` or before the earliest time of the history"));
    }

    let (from_ms, slot_ms, slots) = divide(from_ms, to_ms.unwrap_or(now_ms + 1), most_slots);
    let empty = |number: u32| {
        let start = timestamp::format_exact(from_ms + u64::from(number) * slot_ms);
        ActivitySlot { start, writes: 0, deletes: 0 }
    };
    let mut view = ActivityView { slot_seconds: slot_ms / SECOND_MS, slots: (0..slots).map(empty).collect() };

    let query = HistoryQuery::Activity(ActivityQuery { bucket: bucket.id, from_ms, slot_ms, slots });
    for response in ask_every_shard(admin, query).await? {
        let counts = match response {
            HistoryResponse::Activity(counts) => counts,
            HistoryResponse::Off => return Err(AdminError::conflict(HistoryError::Starting(name.to_owned()))),
            _ => return Err(OperationError::UnexpectedResponse.into()),
        };
        for (slot, counts) in view.slots.iter_mut().zip(counts) {
            slot.writes += counts.writes;
            slot.deletes += counts.deletes;
        }
    }
    Ok(view)
}

fn parse_slots(value: String) -> Result<u32, InvalidInput> {
    let slots = value.parse::<u32>().ok().filter(|slots| (1..=SLOTS_MAX).contains(slots));
    slots.ok_or_else(|| InvalidInput::Value { what: "slots".to_owned(), value, expected: "a number from 1 to 500" })
}

/// The start, the length and the number of the slots of whole seconds that cover a span.
fn divide(from_ms: u64, to_ms: u64, most_slots: u32) -> (u64, u64, u32) {
    let start_ms = from_ms - from_ms % SECOND_MS;
    let seconds = to_ms.saturating_sub(start_ms).div_ceil(SECOND_MS).max(1);
    let slot_seconds = seconds.div_ceil(most_slots.into());
    (start_ms, slot_seconds * SECOND_MS, seconds.div_ceil(slot_seconds) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_whole_seconds_that_cover_the_span() {
        assert_eq!(divide(1500, 4001, 120), (1000, 1000, 4));
        assert_eq!(divide(0, 7 * 86_400_000, 120), (0, 5_040_000, 120));
        assert_eq!(divide(0, 121_000, 120), (0, 2000, 61));
        assert_eq!(divide(5000, 5000, 1), (5000, 1000, 1));
    }
}
