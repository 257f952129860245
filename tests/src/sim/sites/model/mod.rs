//! The model of the paired bucket, against which every read of either site is checked. Pure.
//!
//! A key has one writer, and gets no further write after one whose outcome is unknown. It therefore passes through a
//! known sequence of states, of which only the last may never be reached. Each site has a *floor* in that sequence,
//! which rises with whatever shows that the site has come so far: its acknowledgement, an earlier read, the lag,
//! `COMPLETED` or a planned switch. A read must fit a state at or above the floor that held when the read began.
//!
//! A forced promotion forks the history. The model then [starts over](BucketModel::start_over) from what the new
//! primary has, and the other site may show anything until the lag says that it has caught up.

mod key;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::VersionId;
use holdfast_wire::object::Summary;
use holdfast_wire::replication::{Era, ListedRecord};

use self::key::{KeyAtSite, ModelState, StateFloor};
pub use self::key::{ModelVersion, ModelWrite};
use super::plan::SimSide;

pub const FOLLOWS: &str = "standby follows";
pub const LAG_IS_TRUE: &str = "lag is true";
const DURABLE: &str = "durable";

#[derive(Debug, Default)]
struct ModelKey {
    /// Empty if nothing is known about the key any more.
    states: Vec<ModelState>,
    sites: [KeyAtSite; 2],
}

#[derive(Debug, Default)]
pub struct BucketModel {
    pub versioning: Versioning,
    /// By the number in their names.
    keys: Vec<ModelKey>,
    moment: u64,
    /// The moment at which the model last started over. Reads that began earlier prove nothing.
    started: u64,
    /// The number of sizes that were handed out.
    sizes: u64,
    writers: BTreeMap<Era, SimSide>,
}

pub fn key_name(key: usize) -> String {
    format!("key-{key}")
}

/// `None` for a key that the model has not made.
pub fn key_number(name: &str) -> Option<usize> {
    name.strip_prefix("key-")?.parse().ok()
}

impl BucketModel {
    /// A moment that is later than everything recorded so far.
    pub fn now(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// A size that no other write has. With an odd `above`, it is greater than that.
    pub fn new_size(&mut self, above: u64) -> u64 {
        self.sizes += 1;
        2 * self.sizes + above
    }

    /// Adds a key that neither site has.
    pub fn add_key(&mut self) -> usize {
        let states = vec![ModelState { versions: Vec::new(), acknowledged_ms: Some(0) }];
        let (mut key, moment) = (ModelKey { states, ..ModelKey::default() }, self.now());
        key.sites.iter_mut().for_each(|site| site.raise_all(StateFloor { moment, state: 0, invariant: FOLLOWS }));
        self.keys.push(key);
        self.keys.len() - 1
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The versions of a key at the primary, newest first; `None` if a write may still take effect.
    pub fn settled(&self, key: usize) -> Option<&[ModelVersion]> {
        let last = self.keys[key].states.last()?;
        last.acknowledged_ms.map(|_| &last.versions[..])
    }

    /// Records that a write of a [settled](Self::settled) key is about to be sent.
    pub fn begin(&mut self, key: usize, write: ModelWrite) {
        let states = &mut self.keys[key].states;
        let next = states.last().map(|last| last.after(write, self.versioning));
        states.extend(next);
    }

    /// Records that the last write has certainly had no effect.
    pub fn withdraw(&mut self, key: usize) {
        self.keys[key].states.pop();
    }

    /// Records that `side` has acknowledged the last write, which has made the version `made`.
    pub fn acknowledge(&mut self, side: SimSide, key: usize, made: Option<VersionId>, now_ms: u64) {
        let moment = self.now();
        let ModelKey { states, sites } = &mut self.keys[key];
        let Some(last) = states.last_mut() else { return };
        last.acknowledged_ms = Some(now_ms);
        if let Some(newest) = last.versions.first_mut() {
            newest.id = newest.id.or(made);
        }
        sites[side as usize].raise_all(StateFloor { moment, state: states.len() - 1, invariant: DURABLE });
    }

    /// Records a claim, asked for at the moment `began`, that `side` has every write that was acknowledged before
    /// `before_ms`.
    pub fn arrived(&mut self, side: SimSide, began: u64, before_ms: u64, invariant: &'static str) {
        if began < self.started {
            return;
        }
        let moment = self.now();
        for ModelKey { states, sites } in &mut self.keys {
            if let Some(state) = states.iter().rposition(|state| state.acknowledged_ms.is_some_and(|ms| ms < before_ms))
            {
                sites[side as usize].raise_all(StateFloor { moment, state, invariant });
            }
        }
    }

    /// Records that `version` has shown `COMPLETED`, so that `side` has it or something later.
    pub fn completed(&mut self, side: SimSide, began: u64, key: usize, version: &ModelVersion) {
        let moment = self.now();
        let ModelKey { states, sites } = &mut self.keys[key];
        if let Some(state) = states.iter().position(|state| state.has(version)).filter(|_| began > self.started) {
            sites[side as usize].raise_current(StateFloor { moment, state, invariant: LAG_IS_TRUE });
        }
    }

    /// Checks the result of a GET that began at the moment `began`.
    pub fn check_read(
        &mut self,
        side: SimSide,
        began: u64,
        key: usize,
        seen: Option<&ModelVersion>,
    ) -> Result<(), String> {
        let now = self.now();
        let ModelKey { states, sites } = &mut self.keys[key];
        let checked = sites[side as usize].check_current(states, (began, now), seen);
        checked.map_err(|found| describe(side, key, states, found))
    }

    /// Checks a listing of all versions that began at the moment `began`.
    pub fn check_listing(&mut self, side: SimSide, began: u64, records: &[ListedRecord]) -> Result<(), String> {
        let (now, listing) = (self.now(), self.by_key(records));
        for (key, (ModelKey { states, sites }, listed)) in self.keys.iter_mut().zip(listing).enumerate() {
            let checked = sites[side as usize].check_versions(states, (began, now), &listed);
            checked.map_err(|found| describe(side, key, states, found))?;
        }
        Ok(())
    }

    /// Checks that no other site has taken writes in `era`.
    pub fn check_writer(&mut self, side: SimSide, era: Era) -> Result<(), String> {
        let is_own = *self.writers.entry(era).or_insert(side) == side;
        is_own.then_some(()).ok_or_else(|| format!("one writer: both sites take writes in era {era}"))
    }

    /// Makes `records`, which `primary` has, the first state of every key. No write may be under way. Returns the
    /// acknowledged versions that only the other site has, with their keys.
    pub fn start_over(
        &mut self,
        primary: SimSide,
        records: &[ListedRecord],
        now_ms: u64,
    ) -> Vec<(String, ModelVersion)> {
        self.started = self.now();
        let (listing, mut missing) = (self.by_key(records), Vec::new());
        for (number, (key, listed)) in self.keys.iter_mut().zip(listing).enumerate() {
            let ModelKey { states, sites } = std::mem::take(key);
            let versions = listed.into_iter().map(ModelVersion::from).collect();
            let first = ModelState { versions, acknowledged_ms: Some(now_ms) };
            let certain = sites[primary.other() as usize].certain(&states).into_iter();
            missing.extend(certain.filter(|version| !first.has(version)).map(|version| (key_name(number), version)));
            // A write without a response could still take effect when its site is the primary again.
            if states.last().is_some_and(|last| last.acknowledged_ms.is_some()) {
                key.states.push(first);
                let floor = StateFloor { moment: self.started, state: 0, invariant: DURABLE };
                key.sites[primary as usize].raise_all(floor);
            }
        }
        missing
    }

    fn by_key<'a>(&self, records: &'a [ListedRecord]) -> Vec<Vec<&'a Summary>> {
        let mut listing = vec![Vec::new(); self.keys.len()];
        for record in records {
            if let Some(listed) = key_number(record.key.as_str()).and_then(|key| listing.get_mut(key)) {
                listed.push(&record.summary);
            }
        }
        listing
    }
}

fn describe(side: SimSide, key: usize, states: &[ModelState], (invariant, what): (&str, String)) -> String {
    let sizes = |state: &ModelState| state.versions.iter().map(|version| version.size).collect::<Vec<_>>();
    let states: Vec<_> = states.iter().map(sizes).enumerate().collect();
    format!("{invariant}: {} at {side:?} {what}; its states have the sizes {states:?}", key_name(key))
}
