//! Stores the other site's [positions](TimelinePosition) before this site relies on them. Concurrent requests share one
//! entry of the root log.
//!
//! ```text
//! standby   store the position at which the primary has read the key ─▶ apply the step ─▶ return its own position
//! primary   note that position ─▶ store all that were noted ─▶ advance the cursor
//! ```

use std::collections::BTreeMap;

use holdfast_cluster::router::RouteError;
use holdfast_wire::replication::{Pairing, RunId, TimelinePosition, WitnessChange};
use parking_lot::Mutex;

use super::Replicator;

/// The positions that this gateway has seen.
#[derive(Default)]
pub struct Witness {
    notes: Mutex<Notes>,
    /// The last attempt to store them.
    last_attempt: tokio::sync::Mutex<Option<Attempt>>,
}

/// The keys have the first point of the shard's range.
#[derive(Default)]
struct Notes {
    unstored: BTreeMap<(Pairing, u64, RunId), TimelinePosition>,
    last_stored: BTreeMap<(Pairing, u64), TimelinePosition>,
    /// The number of attempts that have begun.
    attempts: u64,
}

struct Attempt {
    number: u64,
    result: Result<(), RouteError>,
}

impl Notes {
    fn begin_attempt(&mut self) -> (u64, Vec<(Pairing, TimelinePosition)>) {
        self.attempts += 1;
        (self.attempts, self.unstored.iter().map(|((pairing, ..), position)| (*pairing, *position)).collect())
    }

    fn mark_stored(&mut self, positions: Vec<(Pairing, TimelinePosition)>) {
        for (pairing, position) in positions {
            let key = (pairing, position.range.first, position.run.id);
            if self.unstored.get(&key) == Some(&position) {
                self.unstored.remove(&key);
            }
            self.last_stored.insert((pairing, position.range.first), position);
        }
    }
}

impl Witness {
    /// Returns whether the position has yet to be stored.
    pub fn note(&self, pairing: Pairing, position: TimelinePosition) -> bool {
        let mut notes = self.notes.lock();
        let point = position.range.first;
        if notes.last_stored.get(&(pairing, point)).is_some_and(|stored| stored.run.includes(&position.run)) {
            return false;
        }

        let latest = notes.unstored.entry((pairing, point, position.run.id)).or_insert(position);
        if position.run.includes(&latest.run) {
            *latest = position;
        }
        true
    }
}

impl Replicator {
    /// Returns once the root group has every position that was noted before the call.
    pub(crate) async fn store_positions(&self) -> Result<(), RouteError> {
        let Witness { notes, last_attempt } = &*self.witness;
        let attempts_before = notes.lock().attempts;
        let mut last_attempt = last_attempt.lock().await;
        if let Some(shared) = last_attempt.as_ref().filter(|attempt| attempt.number > attempts_before) {
            return shared.result.clone();
        }

        let (number, positions) = notes.lock().begin_attempt();
        if positions.is_empty() {
            return Ok(());
        }

        let result = self.router().witness(WitnessChange::Add(positions.clone())).await;
        if result.is_ok() {
            notes.lock().mark_stored(positions);
        }
        *last_attempt = Some(Attempt { number, result: result.clone() });
        result
    }
}
