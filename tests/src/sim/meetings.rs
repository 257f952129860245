//! Records which faults, jobs and features have met. It counts events, so a kind that has had no effect meets nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::plan::Kind;

/// Two events meet if they are at most this far apart, in simulated milliseconds.
const WINDOW_MS: u64 = 2000;

/// Clones share their state.
#[derive(Clone, Default)]
pub struct Meetings(Arc<Mutex<MeetingLog>>);

#[derive(Default)]
struct MeetingLog {
    now_ms: u64,
    latest_ms: BTreeMap<Kind, u64>,
    pairs: BTreeSet<(Kind, Kind)>,
}

impl Meetings {
    pub fn set_time(&self, now_ms: u64) {
        self.0.lock().now_ms = now_ms;
    }

    /// Records that `kind` has just had an effect.
    pub fn record(&self, kind: Kind) {
        let MeetingLog { now_ms, latest_ms, pairs } = &mut *self.0.lock();
        let recent = latest_ms.iter().filter(|(other, ms)| **other != kind && *now_ms - **ms <= WINDOW_MS);
        pairs.extend(recent.map(|(other, _)| (kind.min(*other), kind.max(*other))));
        latest_ms.insert(kind, *now_ms);
    }

    /// The pairs that have met, each with the lesser kind first.
    pub fn pairs(&self) -> BTreeSet<(Kind, Kind)> {
        self.0.lock().pairs.clone()
    }
}
