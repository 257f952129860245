//! Shards: keeps the [runs](LeaderRun) of changes to paired buckets. None is ever dropped, so every position can be
//! decided. Each new leader adds a row of a few dozen bytes.

use holdfast_wire::format::TIMELINE_FORMAT;
use holdfast_wire::replication::{LeaderRun, RunId};

use crate::index::apply::Draft;
use crate::index::key;

/// Must be called by every entry that changes a key of a paired bucket.
pub fn extend(draft: &mut Draft<'_>) {
    if draft.format() >= TIMELINE_FORMAT {
        let run = draft.run().unwrap_or_else(|| new_run(draft));
        draft.put_run(LeaderRun { last: draft.place.position.index, ..run });
    }
}

/// Ends the present run, if there is one, and begins that of a new leader.
pub(super) fn resume(draft: &mut Draft<'_>) {
    if let Some(ended) = draft.run() {
        draft.put(key::replication::ended_run(ended.id), &ended);
        draft.put_run(new_run(draft));
    }
}

fn new_run(draft: &Draft<'_>) -> LeaderRun {
    let index = draft.place.position.index;
    LeaderRun { id: RunId { index, time_ms: draft.place.now_ms }, last: index }
}
